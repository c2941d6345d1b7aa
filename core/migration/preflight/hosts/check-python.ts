/**
 * Checks that ZooKeeper hosts can run the fence and the forwarding proxy, which are Python programs. A move of the whole
 * ensemble needs that on both sides, because its rollback fences the target. Only reads.
 */
import { defineProblem, ifWorking, type Problem } from "../../../engine/errors";
import { advise, repair } from "../../../engine/remedy";
import { findReachable } from "../../../host/reachable";
import { defineScript } from "../../../host/script";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { Ensemble, Server } from "../../../zookeeper/server/ensemble";
import type { MigrationContext } from "../../state/context";
import type { ObservedMigration } from "../facts";

/** What the programs import, except the optional `ctypes`. Debian's python3-minimal lacks some of these. */
export const REQUIRED_MODULES =
  "base64, collections, contextlib, errno, fcntl, json, os, pwd, re, select, shutil, signal, socket, stat, struct, subprocess, sys, threading, time, types";

interface UnusablePython {
  /** The interpreter that was found, and the last line of its error. Absent if the host has none. */
  readonly broken?: { readonly path: string; readonly failure: string };
  /** Such as `dnf`. Absent if the host has none that we know. */
  readonly packageManager?: string;
}

export const checkPythonScript = defineScript<{ modules: string }>(__dirname, "scripts/check-python.sh", {
  isShared: true,
}).returning((output): UnusablePython | "works" => {
  if (output.has("works")) return "works";
  const path = output.first("python");
  return {
    broken: path === undefined ? undefined : { path, failure: output.first("failure") || "no output" },
    packageManager: output.first("manager"),
  };
});

/**
 * The target need not be installed. Skips the source's lost members, which the move does without, and the target's
 * unreachable hosts, which `checkTargetReachable` refuses.
 */
export async function checkMigrationPython(move: ObservedMigration): Promise<Problem[]> {
  const { source, ensemble, target, targetEnsemble } = move;
  const seen = listSeen(target, targetEnsemble);
  const unseen = target.servers.filter((server) => !seen.includes(server));
  const reachable = await findReachable(unseen.map(({ host }) => host));
  return checkPython([
    ...listSeen(source, ensemble),
    ...seen,
    ...unseen.filter(({ name }) => reachable.has(name)),
  ]);
}

/**
 * Skips the hosts that the rollback does without.
 * @param usable the names of the source's servers that the rollback fills and starts
 */
export function checkRollbackPython(
  { runtime }: MigrationContext,
  usable: readonly string[],
  target: EnsembleFacts,
): Promise<Problem[]> {
  const ofSource = runtime.ensemble("source").selectServers(usable).servers;
  return checkPython([...ofSource, ...listSeen(runtime.ensemble("target"), target)]);
}

export async function checkPython(servers: readonly Pick<Server, "name" | "host">[]): Promise<Problem[]> {
  const problems = await Promise.all(
    servers.map(async ({ name, host }) => {
      const found = await ifWorking(host.query(checkPythonScript, { modules: REQUIRED_MODULES }));
      if (found === undefined) return [pythonNotCheckedProblem(name)];
      return found === "works" ? [] : [pythonMissingProblem(name, found)];
    }),
  );
  return problems.flat();
}

function listSeen({ servers }: Ensemble, facts: EnsembleFacts): Server[] {
  return servers.filter(({ name }) => facts.servers.some(({ server, seen }) => seen && server.name === name));
}

const pythonMissingProblem = defineProblem(
  "python-missing",
  (where: string, { broken, packageManager }: UnusablePython) => {
    const found = broken
      ? `${broken.path} is incomplete or broken (${broken.failure})`
      : "Python is not installed";
    const command = `${packageManager} ${packageManager === "apk" ? "add" : "install"} python3`;
    const how = packageManager ? `, as root: \`${command}\`` : "";
    const isShadowing = broken && !/^(\/usr)?\/(s?bin|libexec)\//.test(broken.path);
    const shadow = isShadowing ? ` Then remove ${broken.path}, or its directory from root's PATH.` : "";
    return {
      where,
      message: `${found}. Moving a whole ensemble needs Python 3 or 2.7, with its standard library, on every ZooKeeper host.`,
      ...advise`Install ${repair([where], "Python")} there${how}.${shadow}`,
    };
  },
);

const pythonNotCheckedProblem = defineProblem("python-not-checked", (where: string) => ({
  where,
  message: "the host did not answer whether it has Python, which moving a whole ensemble needs.",
  ...advise`Check that ${repair([where], "the host")} answers over SSH.`,
}));
