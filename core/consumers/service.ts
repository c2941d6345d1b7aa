/**
 * Controls and observes a *service* on one of its hosts: a consumer of which we know only the user's commands, and how to tell
 * its processes from other clients of ZooKeeper. The steps in `steps/` and the generic driver build on this.
 */
import type { Host, Hosts } from "../host/contract";
import type { Program } from "../host/programs";
import { observeEnsembleConnections } from "./connections";
import type { ConsumerArgs, HostContext } from "./driver";

/** Each command runs on the service's own host. */
export interface ServiceArgs extends ConsumerArgs {
  readonly hosts: Hosts;
  readonly stop: string;
  /** The command must also start a service that is stopped. */
  readonly restart: string;
  readonly reload?: string;
  readonly healthTimeoutSeconds: number;
  /** Only this user's connections count. */
  readonly runAs?: string;
  /** Only the connections of this program count: see {@link selectServicePrograms}. */
  readonly process?: string;
  /** Only the connections of this systemd unit's processes count. */
  readonly unit?: string;
  /** Exits with 0 on the host that has the active role, and with 1 on the others. */
  readonly active?: string;
  /** Hands the active role to another host. */
  readonly stepDown?: string;
}

/** The timeout of a command that stops or restarts a server. */
export const SERVICE_TIMEOUT_MS = 120_000;
const ACTIVE_COMMAND_TIMEOUT_MS = 60_000;

/** Runs one of the user's commands that stop, restart or reload a service. */
export async function runServiceCommand(host: Host, command: string): Promise<void> {
  await host.userCommand(command, { timeoutMs: SERVICE_TIMEOUT_MS, survivesDisconnect: true });
}

/** @throws CommandFailed if the command `active` exits with neither 0 nor 1 */
export async function isActiveHost({ host, consumer }: HostContext<ServiceArgs>): Promise<boolean> {
  if (consumer.active === undefined) return false;
  const { code } = await host.userCommand(consumer.active, {
    timeoutMs: ACTIVE_COMMAND_TIMEOUT_MS,
    accept: [0, 1],
  });
  return code === 0;
}

/** Selects the processes that match all of `runAs`, `process` and `unit`, as far as these are set. */
export function selectServicePrograms(
  programs: readonly Program[],
  { runAs, process, unit }: Pick<ServiceArgs, "runAs" | "process" | "unit">,
): Program[] {
  return programs.filter(({ name, user, args, units = [] }) => {
    const matchesUser = runAs === undefined || user === runAs;
    const matchesProcess =
      process === undefined || name === process || name.endsWith(`.${process}`) || args.includes(process);
    const matchesUnit = unit === undefined || units.includes(unit) || units.includes(`${unit}.service`);
    return matchesUser && matchesProcess && matchesUnit;
  });
}

/**
 * Observes which ensembles the service's processes on this host are connected to. Which connections count depends on how
 * the user has identified the service:
 * - by `process` or `unit`: those of the matching processes
 * - by `runAs` alone: those of that user
 * - not at all: every connection of the host
 *
 * @throws CommandFailed if there is no user `runAs`
 */
export async function observeServiceConnections(context: HostContext<ServiceArgs>) {
  const { host, consumer } = context;
  if (consumer.process !== undefined || consumer.unit !== undefined)
    return observeEnsembleConnections(host, context, {
      kind: "programs",
      select: (programs) => selectServicePrograms(programs, consumer),
    });
  if (consumer.runAs === undefined) return observeEnsembleConnections(host, context);
  const { stdout: userId } = await host.run(["id", "-u", "--", consumer.runAs], { onlyReads: true });
  return observeEnsembleConnections(host, context, { kind: "user", userId: Number(userId) });
}
