/** Parses the members in a server's configuration: `server.ID=address:port:port[:role][;[address:]clientPort]`. */

export interface Member {
  readonly id: string;
  /** The whole line: `server.1=zk1:2888:3888`. */
  readonly line: string;
  /** Host names or addresses. From 3.6 on, a member may have several, separated by `|`. */
  readonly hosts: readonly string[];
  /** The port to which followers connect while this member is the leader. */
  readonly quorumPort: number;
  readonly isObserver: boolean;
}

export function membersIn(config: ReadonlyMap<string, string>): Member[] {
  return [...config].flatMap(([key, value]) => {
    const id = /^server\.(\d+)$/.exec(key)?.[1];
    if (id === undefined) return [];
    const [peer = ""] = value.split(";");
    const places = peer.split("|").map((one) => /^(?:\[(.*)\]|([^:]*)):?(\d*)/.exec(one.trim()) ?? []);
    return {
      id: normalId(id),
      line: `${key}=${value}`,
      hosts: places.map(([, bracketed, plain]) => bracketed ?? plain ?? ""),
      quorumPort: Number(places[0]?.[3]),
      isObserver: /:observer\s*(\||$)/i.test(peer),
    };
  });
}

/** ZooKeeper reads ids as numbers, so `01` is `1`. */
export function normalId(id: string): string {
  return id.replace(/^0+(?=\d)/, "");
}
