/** Parses the members in a server's configuration: `server.ID=address:port:port[:role][;[address:]clientPort]`. */

/** A session's id holds its server's id in one byte. */
export const MAX_SERVER_ID = 255;

export interface Member {
  readonly id: string;
  /** The whole line: `server.1=zk1:2888:3888`. */
  readonly line: string;
  /** Host names or addresses. From 3.6 on, a member may have several, separated by `|`. */
  readonly hosts: readonly string[];
  /** The port to which followers connect while this member is the leader. */
  readonly quorumPort: number;
  /** The quorum and election ports of all its addresses. */
  readonly ports: readonly number[];
  readonly isObserver: boolean;
}

/** @param config the entries of zoo.cfg, of which only the `server.N` lines are read */
export function parseMembers(config: ReadonlyMap<string, string>): Member[] {
  const members: Member[] = [];
  for (const [key, value] of config) {
    const id = /^server\.(\d+)$/.exec(key)?.[1];
    if (id === undefined) continue;
    const [peerPart = ""] = value.split(";");
    const addresses = peerPart.split("|").map(parsePeerAddress);
    members.push({
      id: normalizeServerId(id),
      line: `${key}=${value}`,
      hosts: addresses.map(({ host }) => host),
      quorumPort: Number(addresses[0]?.quorumPort),
      ports: addresses
        .flatMap(({ quorumPort, electionPort }) => [quorumPort, electionPort])
        .filter(Boolean)
        .map(Number),
      isObserver: /:observer\s*(\||$)/i.test(peerPart),
    });
  }
  return members;
}

/** Splits `zk1:2888:3888` or `[2001:db8::1]:2888:3888`. A part that is missing is an empty text. */
function parsePeerAddress(text: string): { host: string; quorumPort: string; electionPort: string } {
  const [, bracketedHost, plainHost, quorumPort = "", electionPort = ""] =
    /^(?:\[(.*)\]|([^:]*)):?(\d*):?(\d*)/.exec(text.trim()) ?? [];
  return { host: bracketedHost ?? plainHost ?? "", quorumPort, electionPort };
}

/** Strips leading zeros, because ZooKeeper reads server ids as numbers: `01` is `1`. */
export function normalizeServerId(id: string): string {
  return id.replace(/^0+(?=\d)/, "");
}

/** Returns how many votes a quorum of this many voters needs. */
export function getMajoritySize(voterCount: number): number {
  return Math.floor(voterCount / 2) + 1;
}

/** Whether the voters that pass the test are a quorum of the list. */
export function hasMajority<Voter>(voters: readonly Voter[], test: (voter: Voter) => boolean): boolean {
  return voters.filter(test).length >= getMajoritySize(voters.length);
}
