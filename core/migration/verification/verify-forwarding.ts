/**
 * Verifies the forwarding by traffic: a client on another host must reach the target through every old address.
 *
 * The findings are warnings, because a failed operation would keep the consumers from being repointed, which is what
 * frees them from the old addresses.
 */
import { ifReachable } from "../../engine/errors";
import { advise, UP } from "../../engine/remedy";
import { DialFailed, type Host } from "../../host/contract";
import { findReachable } from "../../host/reachable";
import { createFinding, type Finding } from "../../zookeeper/observation/verify-serving";
import { probePort } from "../../zookeeper/protocol/try-port";
import type { EnsemblePair, Server, ServerStatus } from "../../zookeeper/server/ensemble";
import { getForwardingDestination, listPortPairs } from "../../zookeeper/server/forwarding-pairs";
import { findForwardingDrift } from "../preflight/forwarding";
import type { MigrationContext } from "../state/context";

/** @param open the servers of the serving side that are open to clients */
export async function verifyForwarding(
  context: MigrationContext,
  open: readonly ServerStatus[],
): Promise<Finding[]> {
  const { runtime, args, history } = context;
  if (history.finalized || !history.isSettledOn(history.active)) return [];
  const { kept, missing, unwanted } = await findForwardingDrift(context);
  const move = { from: runtime.ensemble("source"), to: runtime.ensemble("target") };
  const hosts = runtime.hostNames.map((name) => runtime.host(name));
  const ofTraffic = await Promise.all(
    // A destination that does not serve has a finding of its own.
    kept
      .filter((old) => open.some(({ name }) => name === getForwardingDestination(move, old.name).name))
      .map((old) => verifyOldAddress(move, old, hosts)),
  );
  // After a rollback, the new hosts forward until the consumers are repointed.
  const isRepointed = !args.consumers.some(({ name }) => history.awaitsRepointing(name));
  return [
    ...missing.map(({ name }) =>
      createFinding(
        "warning",
        `${name}: nothing keeps its client port forwarded.`,
        advise`${UP} repairs it.`,
      ),
    ),
    ...(isRepointed ? unwanted : []).map(({ name }) =>
      createFinding(
        "warning",
        `${name}: a forwarding of its client port is left, or its firewall cannot be listed.`,
        advise`${UP} removes it.`,
      ),
    ),
    ...ofTraffic.flat(),
  ];
}

/** The old host's firewall may admit only some hosts, so all are tried if the first one fails. */
async function verifyOldAddress(move: EnsemblePair, old: Server, hosts: readonly Host[]): Promise<Finding[]> {
  const destination = getForwardingDestination(move, old.name);
  if (await isAnswered(move, old, { from: destination.host, isQuick: true })) return [];
  const reachable = await findReachable(hosts);
  const others = hosts.filter(({ name, address }) => reachable.has(name) && address !== old.address);
  const answers = await Promise.all(others.map((from) => isAnswered(move, old, { from })));
  if (answers.includes(true)) return [];
  const tried = others.filter((_, index) => answers[index] === false).map(({ name }) => name);
  const isAnsweredLocally = await isAnswered(move, old, { from: old.host });
  // If sshd forbids the connection on every other host, the host's own attempt is the only evidence.
  if (tried.length === 0 && isAnsweredLocally !== false) return [];
  const cause = isAnsweredLocally
    ? `It does from ${old.name} itself, so check that its firewall admits the clients`
    : `Check that ${old.name} may connect to ${destination.address}:${move.to.clientPort}`;
  const from = tried.join(", ") || old.name;
  return [
    {
      level: "warning",
      text: `${old.name}: the target does not answer at ${old.address} from ${from}. ${cause}.`,
    },
  ];
}

/** @returns undefined if the sshd of `from` forbids the connection, which says nothing about the forwarding */
async function isAnswered(
  move: EnsemblePair,
  old: Server,
  { from, isQuick }: { readonly from: Host; readonly isQuick?: boolean },
): Promise<boolean | undefined> {
  const destination = getForwardingDestination(move, old.name);
  const { address } = old;
  const [port] = listPortPairs(move).find(([, toPort]) => toPort === move.to.clientPort) ?? [];
  // The port on which this tool can query the destination is not forwarded if the source has no port of that kind.
  if (port === undefined)
    return (
      (await ifReachable(probePort({ host: from, address, port: move.from.clientPort })))?.kind === "open"
    );
  try {
    const answer = await destination.status({ from, address, port, quick: isQuick });
    return answer.kind === "serving";
  } catch (error) {
    if (!(error instanceof DialFailed)) throw error;
    return error.kind === "forbidden" ? undefined : false;
  }
}
