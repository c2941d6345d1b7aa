/** Decides which of an ensemble's client connections belong to a declared consumer, once `client-processes.ts` has found their processes. */
import type { HostsByName } from "../../host/contract";
import type { Program } from "../../host/programs";
import type { EnsemblePair } from "../server/ensemble";
import type { ClientIdentity, ClientProcess } from "./client-processes";

/** One host of one consumer, with what the cutover and the rehearsal need to know about its connections. */
export interface ConsumerHost {
  readonly consumer: string;
  readonly host: string;
  /** Whether the program must not be disconnected while it runs. @default false */
  readonly stopDuringPause?: boolean;
  /** Whether the move pauses writers of the consumer. @default false */
  readonly hasWriters?: boolean;
  /** Picks the consumer's own processes from those of the host that are connected to the ensemble. */
  readonly selectOwn: (programs: readonly Program[]) => readonly Program[];
  /** Asks the consumer for its ZooKeeper sessions on the ensemble that the move leaves. Set only for a program that never resumes a session. */
  readonly listSessions?: (hosts: HostsByName, sides: EnsemblePair) => Promise<readonly bigint[]>;
}

/**
 * Selects the connections of one consumer (a declared service that uses ZooKeeper) on one of its hosts. A connection
 * whose process is unknown is never selected.
 */
export function selectConsumerClients<Client extends ClientIdentity>(
  hosts: HostsByName,
  { host, selectOwn }: ConsumerHost,
  clients: readonly Client[],
): (Client & { readonly program: ClientProcess })[] {
  // Compare hosts by address, because one machine may be declared under two names: a server's and a consumer's.
  const { address } = hosts.host(host);
  const programsOnHost = clients
    .map(({ program }) => program)
    .filter((program) => program !== undefined)
    .filter((program) => hosts.host(program.host).address === address);
  const consumerPrograms = new Set(selectOwn(programsOnHost));
  return clients.filter(
    (client): client is Client & { readonly program: ClientProcess } =>
      client.program !== undefined && consumerPrograms.has(client.program),
  );
}
