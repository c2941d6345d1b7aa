/**
 * Refuses a move if the destination's DNS names lead elsewhere on a consumer's host. A consumer is given the names in the
 * arguments, and resolves them by itself, so it would miss the servers.
 *
 * The first move has recorded what each name resolved to. Discovery notices when a name has *moved* to other addresses since,
 * but it does not ask the consumers' hosts. They are asked here even if discovery has seen no name move, because the servers may
 * be down or have the names in /etc/hosts.
 */
import { ask } from "../../../engine/ask";
import { defineProblem, gatherOrRefuse, type Problem } from "../../../engine/errors";
import { getOppositeSide, type ActiveSide } from "../../../engine/operation";
import { advise, restoreNames, SAME_COMMAND } from "../../../engine/remedy";
import { listRecordedAddresses, type AddressRecord } from "../../../host/address-record";
import { isLoopback, lookUpNames } from "../../../host/addresses";
import type { Host } from "../../../host/contract";
import { normalizeAddress } from "../../../host/host-and-port";
import { reportFailureUnlessDown } from "../../../host/reachable";
import type { Ensemble } from "../../../zookeeper/server/ensemble";
import { listConsumerHosts } from "../../inputs/step-arguments";
import type { MigrationContext } from "../../state/context";

/** The DNS name of a server. */
interface RecordedName {
  readonly name: string;
  /** The IP addresses that the name had at the first move. */
  readonly recorded: readonly string[];
  /** Whether discovery has seen the name lead elsewhere. */
  readonly hasMoved: boolean;
}

/** What each consumer's host is checked against. */
interface Expectation {
  readonly destination: ActiveSide;
  readonly names: readonly RecordedName[];
  /** The addresses of the ensemble that the move leaves, to which none of the names may lead. */
  readonly wrongAddresses: readonly string[];
}

export async function checkNamesOnConsumerHosts(
  { runtime, args }: MigrationContext,
  destination: ActiveSide,
): Promise<Problem[]> {
  const record = args.target.addressRecord;
  if (!record) return [];
  const names = listRecordedNames(record, runtime.ensemble(destination));
  if (names.length === 0) return [];
  const wrongAddresses = listServerAddresses(record, runtime.ensemble(getOppositeSide(destination)));

  const expectation = { destination, names, wrongAddresses };
  const hostNames = new Set(listConsumerHosts(args).map(({ host }) => host));
  const checks = [...hostNames].map(async (hostName) =>
    checkConsumerHost(runtime.host(hostName), expectation),
  );
  return (await gatherOrRefuse(checks)).flat();
}

/** A server's `address` is a DNS name or an IP address. Only names are in the record, so this skips the other servers. */
function listRecordedNames(record: AddressRecord, { servers }: Ensemble): RecordedName[] {
  const names = servers.map(({ address: name }) => ({
    name,
    recorded: listOriginalAddresses(record, name),
    hasMoved: Object.hasOwn(record.moved, name),
  }));
  return names.filter(({ recorded }) => recorded.length > 0);
}

/** Lists each server's `address` itself, in case it is an IP address, and what it resolved to, in case it is a name. */
function listServerAddresses(record: AddressRecord, { servers }: Ensemble): string[] {
  return servers.flatMap(({ address }) => [
    normalizeAddress(address),
    ...listOriginalAddresses(record, address),
  ]);
}

/**
 * Returns what the name resolved to at the first move. The record has the answers of the servers' hosts, and the one address
 * at which SSH has reached the name. The latter counts only for a name that no host could resolve.
 */
export function listOriginalAddresses(record: AddressRecord, name: string): string[] {
  const onHosts = listRecordedAddresses(record, name);
  if (onHosts.length > 0) return onHosts;
  const sshAddress = record.ssh[name];
  return sshAddress === undefined ? [] : [sshAddress];
}

async function checkConsumerHost(
  host: Host,
  { destination, names, wrongAddresses }: Expectation,
): Promise<Problem[]> {
  const dnsNames = names.map(({ name }) => name);
  const answer = await ask(lookUpNames(host, dnsNames));
  if (answer.state === "unknown") {
    // A host that cannot be asked blocks the move only if a name is known to have moved.
    if (!names.some(({ hasMoved }) => hasMoved)) return [];
    return reportFailureUnlessDown(host, "where the servers' names lead", answer);
  }
  const misleading = names.filter((entry) => leadsAstray(entry, answer.value[entry.name], wrongAddresses));
  return misleading.length > 0 ? [consumerNameMovedProblem(host.name, destination, misleading)] : [];
}

/**
 * Whether a consumer that follows a server's name would miss that server.
 * @param current what the name resolves to on the consumer's host, or undefined if it is unknown there
 */
function leadsAstray(
  { recorded, hasMoved }: RecordedName,
  current: readonly string[] | undefined,
  wrongAddresses: readonly string[],
): boolean {
  // An unknown name is no fault in itself, because a consumer in a container may resolve a name that its host does not
  // know.
  if (current === undefined) return hasMoved;
  const unrecorded = current.filter((address) => !isLoopback(address) && !recorded.includes(address));
  if (hasMoved) return unrecorded.length > 0;
  // No move was seen, and the consumer's network may always have had another address for the server. So only an address
  // of the other ensemble is certainly wrong.
  return unrecorded.some((address) => wrongAddresses.includes(address));
}

const consumerNameMovedProblem = defineProblem(
  "consumer-name-moved",
  (host: string, side: ActiveSide, moved: readonly RecordedName[]) => {
    const names = moved.map(({ name }) => name);
    const corrections = moved.map(({ name, recorded }) => `${name} to ${recorded.join(" and ")}`);
    return {
      where: host,
      message: `a move to the ${side} would give this consumer names that no longer lead there: ${names.join(", ")}.`,
      ...advise`First ${restoreNames("change the DNS records back")} (${corrections.join(", ")}), and run ${SAME_COMMAND} again.`,
    };
  },
);
