/**
 * Finalizing when old hosts cannot be reached. They are never contacted afterwards, so their clean-up cannot be deferred:
 * they must come back, or be declared gone with `sourceRetired`.
 *
 * Retired hosts also lose their votes for the journal and its lock, because the target alone is never a quorum
 * (`journal/quorum.ts`). The remaining hosts may then have missed a rollback, so nothing may answer at a retired address.
 */
import { defineProblem, ifLoggedIn, Refusal } from "../../engine/errors";
import { advise, OR, repair, SAME_COMMAND, setting, UP } from "../../engine/remedy";
import { pingScript } from "../../host/reachable";
import { acceptsConnectionFromAny } from "../../zookeeper/server/stopped";
import { listServerNames } from "../../zookeeper/server/ensemble";
import type { MigrationArgs } from "../state/args";
import { withMigrationRuntime } from "./open";
import { shortenConnectTimeouts } from "./runtime";

/**
 * Completes the arguments of a finalization with {@link MigrationArgs.retiredHosts}. Returns other arguments unchanged.
 * @throws Refusal if an old host is unreachable, unless it is declared retired and its client port is silent
 */
export async function excludeRetiredHosts(args: MigrationArgs): Promise<MigrationArgs> {
  if (!args.finalized || args.active === "source" || args.retiredHosts) return args;
  const source = { ...args.source, hosts: shortenConnectTimeouts(args.source.hosts) };
  return withMigrationRuntime({ ...args, source }, async (runtime) => {
    const { servers } = runtime.ensemble("source");
    const pings = await Promise.all(servers.map(({ host }) => ifLoggedIn(host.query(pingScript, {}))));
    const missing = servers.filter((_, index) => !pings[index]);
    const probers = runtime.ensemble("target").servers.map(({ host }) => host);
    const answers = await Promise.all(
      missing.map(({ address, endpoint: { port } }) => acceptsConnectionFromAny(probers, { address, port })),
    );
    const running = listServerNames({ servers: missing.filter((_, index) => answers[index]) });
    if (running.length > 0) throw new Refusal([stillAnswersProblem(running)]);
    const retiredHosts = listServerNames({ servers: missing });
    if (missing.length > 0 && !args.sourceRetired) throw new Refusal([unreachableProblem(retiredHosts)]);
    return { ...args, retiredHosts };
  });
}

const unreachableProblem = defineProblem("finalize-source-unreachable", (names: readonly string[]) => ({
  where: names.join(", "),
  found: "an old host that we cannot log in to",
  expected: "to clean it up now, because it is never contacted after finalizing",
  ...advise`Bring ${repair(names, "it")} back, and run ${SAME_COMMAND} again.
    ${OR}If it is gone for good, set ${setting("sourceRetired", true)} under options, and run ${UP}.`,
}));

const stillAnswersProblem = defineProblem("retired-host-answers", (names: readonly string[]) => ({
  where: names.join(", "),
  found: "an old host that we cannot log in to, but that still serves or forwards ZooKeeper's client port",
  expected: "a host that can be checked and cleaned up, or one that is gone",
  ...advise`Restore ${repair(names, "SSH access")}, and run ${SAME_COMMAND} again.
    ${OR}If no client uses it and the target has the current data, switch it off instead.`,
}));
