/** What a host's kernel says about its sockets, for tests that imitate a host. */

export interface Sockets {
  /** The process that listens, on any port that a script asks for. Absent if nobody listens. */
  readonly listener?: number;
  /** Whom the host is connected to: `10.0.0.1:2181`, `[fe80::1]:2181`. */
  readonly peers?: readonly string[];
}

/** @returns undefined if the script asks for something else */
export function formatSockets(script: string, { listener, peers = [] }: Sockets): string | undefined {
  if (!script.includes("/proc/net/tcp")) return undefined;
  if (/[\n(]sockets 01 /.test(script)) return peers.map((peer) => `${OWN} ${endOf(peer)} 1\n`).join("");
  return listener === undefined ? "" : `listener=0 ${listener}\n`;
}

/**
 * What a host says of its ZooKeeper, which runs as pid 7 on that file.
 * @returns undefined if the script asks for something else
 */
export function formatServer(script: string, args: readonly string[], file: string): string | undefined {
  if (script.includes("on_host()")) return `folder=data ${args[1]}\nfolder=logs ${args[2]}\n`;
  if (!script.includes('echo "listener=$port $pid"')) return undefined;
  return ["listener=2181 7", ...["java", "QuorumPeerMain", file].map((arg) => `arg=2181/7 ${arg}`)].join(
    "\n",
  );
}

/** /proc/net/fib_trie of a host with that address. */
export const formatOwnAddress = (address: string) => Buffer.from(`  |-- ${address}\n     /32 host LOCAL\n`);

const OWN = endOf("10.0.0.9:40000");

/** An address in the form of /proc/net/tcp: hexadecimal, with the bytes of each group of four in reverse order. */
export function endOf(end: string): string {
  const { hostname, port } = new URL(`http://${end}`);
  const bytes = hostname.startsWith("[")
    ? bytesOfIpv6(hostname.slice(1, -1))
    : hostname.split(".").map(Number);
  const words = hex(bytes, 1).match(/.{8}/g) ?? [];
  return `${words.map((word) => word.match(/../g)?.reverse().join("")).join("")}:${hex([Number(port)], 2)}`;
}

function bytesOfIpv6(address: string): number[] {
  const [before = [], after = []] = address.split("::").map((half) => half.split(":").filter(Boolean));
  const zeros = Array<string>(8 - before.length - after.length).fill("0");
  return [...before, ...zeros, ...after].flatMap((group) => {
    const value = parseInt(group, 16);
    return [value >> 8, value & 0xff];
  });
}

function hex(values: readonly number[], bytes: number): string {
  return values
    .map((value) =>
      value
        .toString(16)
        .toUpperCase()
        .padStart(2 * bytes, "0"),
    )
    .join("");
}
