/**
 * Lets a migration be finalized although some old hosts cannot be reached. The old hosts are never contacted after
 * finalizing, so their clean-up cannot be deferred. Either they come back, or the user sets `sourceRetired` to declare
 * that the unreachable ones are gone for good. These *retired* hosts are then left out of the plan, and out of the
 * quorum of the journal and its lock.
 *
 * {@link addRetiredHosts} finds these hosts, and refuses to retire them in two cases:
 * 1. Something still answers at the client port of one of them.
 * 2. They are at least half of the source, and the journal on the remaining hosts does not show the migration as
 *    complete.
 *
 * Half of the source or more may also have taken part in a rollback that the remaining hosts have missed.
 * `retired-source-losses.ts` asks for consent to lose the writes since.
 */
import {
  ask,
  askEach,
  mayBeDown,
  RETHROW_FAILED,
  selectConfirmed,
  selectUnknown,
  type Answer,
} from "../../engine/ask";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import { advise, moveOption, OR, repair, SAME_COMMAND, unset, UP } from "../../engine/remedy";
import { reportUnknown } from "../../engine/unknown-answers";
import { pingScript } from "../../host/reachable";
import { listServerNames } from "../../zookeeper/server/ensemble";
import { acceptsConnectionFromAny } from "../../zookeeper/server/probe-without-login";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isHalfOfSourceRetired, type MigrationArgs } from "../inputs/args";
import { toGoal } from "../prepare/goal";
import { withMigrationRuntime } from "../session/open";
import { readMigrationHistory } from "../session/read-journal";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { checkOperation } from "../state/allowed-operations";
import { listUnsettledConsumers } from "../state/context";
import { findServingSide, type History } from "../state/history";
import { predictHistoryIfSourceRetired } from "../state/next";
import { readSituation } from "../state/situation";
import { adviseOldHostsOrBackup } from "./retired-source-losses";

/**
 * Completes the arguments of a finalization with {@link MigrationArgs.retiredHosts}. Returns other arguments unchanged.
 * @throws Refusal if an old host is unreachable, and cannot be retired
 */
export async function addRetiredHosts(args: MigrationArgs): Promise<MigrationArgs> {
  const isFinalizing = args.finalized && args.active === "target";
  const areRetiredHostsKnown = args.retiredHosts !== undefined;
  if (!isFinalizing || areRetiredHostsKnown) return args;

  const source = { ...args.source, hosts: shortenConnectTimeouts(args.source.hosts) };
  return withMigrationRuntime({ ...args, source }, async (runtime) => {
    const { unreachableHosts, obstacles } = await probeOldHosts(runtime, args);
    const argsAfterRetiring = { ...args, retiredHosts: unreachableHosts };
    if (obstacles.length > 0) {
      // If it is also too early to finalize, say so now. Nobody should give up an old host only to learn that
      // afterwards.
      const tooEarly = await checkNotTooEarlyToFinalize(argsAfterRetiring);
      throw new Refusal([...obstacles, ...tooEarly]);
    }
    if (isHalfOfSourceRetired(argsAfterRetiring)) {
      const problems = await checkRemainingHostsShowMigration(argsAfterRetiring);
      if (problems.length > 0) throw new Refusal(problems);
    }
    return argsAfterRetiring;
  });
}

/**
 * Returns the old hosts that do not answer over SSH, and the obstacles to retiring them. There are none if their client ports are
 * known to be silent, and the user has set `sourceRetired`.
 */
async function probeOldHosts(
  runtime: RuntimeContext,
  args: MigrationArgs,
): Promise<{ unreachableHosts: string[]; obstacles: Problem[] }> {
  const { servers } = runtime.ensemble("source");
  const pings = await askEach(servers, ({ host }) => host.query(pingScript, {}), RETHROW_FAILED);
  const unreachableServers = selectUnknown(pings);
  const unreachableHosts = listServerNames({ servers: unreachableServers });

  // The new hosts try the client port of each unreachable host.
  const newHosts = runtime.ensemble("target").servers.map(({ host }) => host);
  const probes = await askEach(unreachableServers, ({ address, endpoint: { port } }) =>
    acceptsConnectionFromAny(newHosts, { address, port }),
  );
  const stillAnswering = listServerNames({ servers: selectConfirmed(probes) });

  const obstacles = reportUnknown(probes, "its client port");
  if (stillAnswering.length > 0) {
    obstacles.push(stillAnswersProblem(stillAnswering));
  } else if (unreachableServers.length > 0 && !args.sourceRetired) {
    // A host that is slow, or refuses the login, is not gone, so its own failure is reported too.
    const failuresOfHostsThatAreUp = pings.filter(([, ping]) => ping.state === "unknown" && !mayBeDown(ping));
    obstacles.push(
      ...reportUnknown(failuresOfHostsThatAreUp, "this old host"),
      unreachableProblem(unreachableHosts),
    );
  }
  return { unreachableHosts, obstacles };
}

/** Reports in advance what finalizing would be refused for later, such as an unfinished move or repointing. */
async function checkNotTooEarlyToFinalize(args: MigrationArgs): Promise<Problem[]> {
  const history = await readRemainingHistory(args);
  if (history.state === "unknown") return [];
  const consumers = args.consumers.map(({ name }) => name);
  return checkOperation(readSituation(history.value, consumers), { operation: "finalize" });
}

/**
 * Checks that the journal on the remaining hosts shows the cutover and every repointing. Finalizing would refuse such a
 * journal anyway, but would only advise to finish the migration first, which is impossible without the old hosts. The
 * problems here offer another way out.
 */
async function checkRemainingHostsShowMigration(args: MigrationArgs): Promise<Problem[]> {
  const { retiredHosts = [] } = args;
  const recorded = await readRemainingHistory(args);
  if (recorded.state === "unknown") return [];
  const isAlreadyFinalized = readSituation(recorded.value).state === "finalized";
  if (isAlreadyFinalized) return [];

  // If an interrupted move leaves the data on the target, finalizing first finishes or undoes it. Assume that it has
  // done so.
  const history = predictHistoryIfSourceRetired(recorded.value, toGoal(args));
  if (findServingSide(history) === "source") return [cutoverUnrecordedProblem(retiredHosts)];
  return listUnsettledConsumers({ args, history }).map((name) =>
    repointingUnrecordedProblem(name, retiredHosts),
  );
}

/**
 * Reads the journal without the retired hosts. Callers ignore a failure, which the operation's own read reports later.
 */
function readRemainingHistory(args: MigrationArgs): Promise<Answer<History>> {
  return ask(withMigrationRuntime(args, (runtime) => readMigrationHistory(runtime, args)));
}

const cutoverUnrecordedProblem = defineProblem("cutover-not-recorded", (retired: readonly string[]) => ({
  where: "sourceRetired",
  message:
    "the old hosts cannot be retired, because the journal on the remaining hosts shows the data on the source.",
  ...adviseOldHostsOrBackup(retired),
}));

const repointingUnrecordedProblem = defineProblem(
  "repointing-not-recorded",
  (consumer: string, retired: readonly string[]) => ({
    where: `consumers.${consumer}`,
    message:
      "the journal on the remaining hosts does not show this consumer as repointed. " +
      "Every declared consumer must be on the target before finalizing.",
    ...advise`Bring ${repair(retired, "the old hosts")} back, remove ${unset("finalized")}, and run ${UP}.
    ${OR}Or make sure that it uses the new addresses, remove ${unset(`consumers.${consumer}`, "the consumer")}, and run ${SAME_COMMAND} again.`,
  }),
);

const unreachableProblem = defineProblem("finalize-source-unreachable", (names: readonly string[]) => ({
  where: names.join(", "),
  message:
    "the SSH login to this old host fails. The host must be cleaned up now, because it is never contacted after finalizing.",
  ...advise`Bring ${repair(names, "it")} back, and run ${SAME_COMMAND} again.
    ${OR}If it is gone for good, set ${moveOption("sourceRetired", true)}, and run ${UP}.`,
}));

const stillAnswersProblem = defineProblem("retired-host-answers", (names: readonly string[]) => ({
  where: names.join(", "),
  message: "the SSH login to this old host fails, but it still serves or forwards ZooKeeper's client port.",
  ...advise`Restore ${repair(names, "SSH access")}, and run ${SAME_COMMAND} again.
    ${OR}If no client uses it and the target has the current data, switch it off instead.`,
}));
