/**
 * Finds the supervisor of a process: its parent, if that is systemd, runit or supervisord, or its container engine. A
 * command that bypasses the supervisor, such as `zkServer.sh stop`, may not stop a server permanently.
 */
import { ABSENT, tryObserve, knownFact, unknownFact, type Fact } from "../../engine/fact";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import { findProcessOwner, quoteCommandAs } from "./process-owner";
import { supervisorSchema, type Supervisor, type Commands } from "../config/supervisor-schema";

interface SupervisorReport {
  /** Absent if the process has no supervisor. */
  readonly kind?: string;
  readonly unit?: string;
  readonly restarts?: boolean;
  /** The supervisor's pid. Set only for a kind of supervisor that an unprivileged user can run. */
  readonly parent?: number;
}

export const findSupervisorScript = defineScript<{ pid: number }>(
  __dirname,
  "scripts/find-supervisor.sh",
).returning((output): SupervisorReport => ({
  kind: output.first("kind"),
  unit: output.first("unit"),
  restarts: output.first("restarts") !== "no",
  parent: output.has("parent") ? Number(output.first("parent")) : undefined,
}));

/** The program that takes `start` and `stop`, by the kind of supervisor. */
const PROGRAMS = {
  systemd: "systemctl",
  runit: "sv",
  supervisord: "supervisorctl",
  docker: "docker",
  podman: "podman",
} as const;

/** Builds the supervisor's commands that start, stop and restart the process. */
export function buildSupervisorCommands({
  kind,
  unit,
  user = "root",
}: Supervisor): Commands & { readonly restart: string } {
  const buildCommand = (verb: string) => quoteCommandAs(user, [PROGRAMS[kind], verb, unit]);
  return { start: buildCommand("start"), stop: buildCommand("stop"), restart: buildCommand("restart") };
}

/** Formats a supervisor for a message, such as `systemd (zookeeper.service)`. */
export function formatSupervisor({ kind, unit }: Supervisor): string {
  return `${kind} (${unit})`;
}

/** @returns absent if no known supervisor runs the process, as after `zkServer.sh start` */
export function findSupervisor(host: Host, pid: number): Promise<Fact<Supervisor>> {
  const querySupervisor = async () => {
    const { kind, unit, restarts, parent } = await host.query(findSupervisorScript, { pid });
    if (kind === undefined) return ABSENT;
    const user = parent === undefined ? "root" : await findProcessOwner(host, parent);
    if (user === undefined) return ABSENT;
    const { data } = supervisorSchema.safeParse({
      kind,
      unit,
      restarts,
      ...(user !== "root" && { user }),
    });
    return data
      ? knownFact(data)
      : unknownFact(`that ${kind} runs pid ${pid} under a name that we cannot use`);
  };
  return tryObserve(`the supervisor of pid ${pid}`, querySupervisor());
}
