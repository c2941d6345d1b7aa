/**
 * Observes the hosts of a generic or Kafka consumer before a move or a repointing is planned: their files, their connections
 * to ZooKeeper, and which of them has the active role. Changes nothing.
 */
import { listHostNames } from "../../arguments/hosts";
import {
  CommandFailed,
  defineProblem,
  getFailureReason,
  MigrationError,
  type Problem,
} from "../../engine/errors";
import { waitFor } from "../../engine/wait";
import { checkConfigFile, loadConfigFiles, type ConfigFile } from "../config-files";
import type { ConsumerContext, HostContext } from "../driver";
import { isActiveHost, observeServiceConnections, type ServiceArgs } from "../service";

const RECONNECT_TIMEOUT_MS = 2_000;

export interface Facts {
  /** Problems that prevent repointing a host. */
  readonly obstacles: readonly Problem[];
  /** Signs that a host is not using the ensemble `from`, or is unhealthy. */
  readonly doubts: readonly Problem[];
  /** The hosts that have the active role, and are therefore restarted last. @default none */
  readonly active?: readonly string[];
  /** The hosts on which the program is connected to neither ensemble. @default none */
  readonly disconnected?: readonly string[];
  /** The hosts that the service cannot do without, because others are down. @default none */
  readonly restartRisks?: readonly RestartRisk[];
  /** Set if stopping all hosts for a move could lose acknowledged writes, because others are down. */
  readonly fenceRefusal?: Problem;
}

/** The harm that restarting one host would do, because the hosts that would serve in its place are down. */
export interface RestartRisk {
  readonly host: string;
  /** What clients notice while this host restarts, as a clause for the preview. */
  readonly outage: string;
  /** Set if the restart could also lose acknowledged writes. */
  readonly refusal?: Problem;
}

/** What one kind of consumer observes in addition, such as the state of Kafka's partitions. */
export type KindFacts = Omit<Facts, "obstacles">;

/** @param observeKind runs only if no host has an obstacle */
export async function observeConsumer<Args extends ServiceArgs>(
  context: ConsumerContext<Args>,
  files: readonly ConfigFile[],
  observeKind?: (context: ConsumerContext<Args>) => Promise<KindFacts>,
): Promise<Facts> {
  const hostFacts = await Promise.all(
    listHostNames(context.consumer.hosts).map((name) => observeHost(context, name, files)),
  );
  const obstacles = hostFacts.flatMap((facts) => facts.obstacles);
  const kindFacts = obstacles.length === 0 ? await observeKind?.(context) : undefined;
  const allFacts = [...hostFacts, kindFacts].filter((facts) => facts !== undefined);
  return {
    obstacles,
    doubts: allFacts.flatMap(({ doubts }) => doubts),
    active: allFacts.flatMap(({ active = [] }) => active),
    disconnected: hostFacts.flatMap(({ disconnected = [] }) => disconnected),
    restartRisks: kindFacts?.restartRisks,
    fenceRefusal: kindFacts?.fenceRefusal,
  };
}

async function observeHost(
  consumerContext: ConsumerContext<ServiceArgs>,
  name: string,
  files: readonly ConfigFile[],
): Promise<Facts> {
  const context = { ...consumerContext, host: consumerContext.runtime.host(name) };
  try {
    const [loadedFiles, connection, role] = await Promise.all([
      loadConfigFiles(context, files),
      observeConnection(context, consumerContext),
      observeRole(context),
    ]);
    const fileProblems = await Promise.all(loadedFiles.map((file) => checkConfigFile(context, file)));
    const doubts = fileProblems.flatMap(({ foreign }) => foreign);
    const usesOnlyFrom = connection.isFrom && !connection.isTo;
    if (!usesOnlyFrom) doubts.push(notConnectedProblem(name, connection.found));
    doubts.push(...role.doubts);
    return {
      obstacles: fileProblems.flatMap(({ unwritable }) => unwritable),
      doubts,
      active: role.active,
      disconnected: connection.isFrom || connection.isTo ? [] : [name],
    };
  } catch (error) {
    if (error instanceof MigrationError)
      return { obstacles: [unobservedHostProblem(name, error)], doubts: [] };
    throw error;
  }
}

/** Right after a forwarded cutover, a healthy program may still be reconnecting, which must not change its plan. */
async function observeConnection(context: HostContext<ServiceArgs>, { past }: ConsumerContext<ServiceArgs>) {
  const observe = async () => {
    const connection = await observeServiceConnections(context);
    return { ...connection, done: connection.isFrom || connection.isTo };
  };
  const timeoutMs = past.precedingMove.kind === "forwarded" ? RECONNECT_TIMEOUT_MS : 0;
  return waitFor(observe, { timeoutMs, everyMs: 250 });
}

/**
 * Asks whether this host has the active role. A failure of the user's `active` command is only a doubt: it refuses a
 * migration, but not a rollback or a repointing, where the role only affects the order of the restarts.
 */
async function observeRole(context: HostContext<ServiceArgs>): Promise<Omit<Facts, "obstacles">> {
  const { name } = context.host;
  try {
    return { doubts: [], active: (await isActiveHost(context)) ? [name] : [] };
  } catch (error) {
    if (error instanceof CommandFailed) return { doubts: [unknownRoleProblem(name, error)] };
    throw error;
  }
}

const unknownRoleProblem = defineProblem("generic-role-unknown", (where: string, error: MigrationError) => ({
  where,
  message: `the \`active\` command has failed: ${error.text}. It must exit with 0 on the active host, and with 1 on the others.`,
  fix: "Correct the command in the consumer's setting `active`, or repair the service. Then run the same command again.",
}));

const unobservedHostProblem = defineProblem(
  "generic-host-unobserved",
  (where: string, error: MigrationError) => ({
    where,
    message:
      `the host cannot be checked: ${getFailureReason(error)}. ` +
      "At least half of the consumer's hosts must be up. Those must accept the login, and have the Unix user that its runAs names.",
    fix: "Fix the host, or take it out of the consumer's hosts if it is gone for good.",
  }),
);

const notConnectedProblem = defineProblem("generic-not-connected", (where: string, found: string) => ({
  where,
  message:
    `the program is ${found} of the migration. ` +
    "It must be connected to the source only, so that its switch to the new servers can be verified.",
  fix: "Start the program, or correct the consumer's settings that identify its process: runAs (its Unix user), process (its name or Java main class) or unit (its systemd unit). Without process or unit, a container needs the host's own network.",
}));
