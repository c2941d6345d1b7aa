/**
 * `npm run host-keys`: prints the public keys of a stack's hosts, as lines for known_hosts.
 *
 * The keys are not saved. Another machine could have answered, so the user must compare them first.
 */
import { connectionSchema } from "../core/arguments/hosts";
import type { Connection } from "../core/host/contract";
import { fingerprint, parseHostKey } from "../core/host/ssh/host-key";
import { shownKey } from "../core/host/ssh/shown-key";
import { readConfiguration } from "./configuration";
import type { Completed } from "./logins";

const HEAD = `# Compare each fingerprint with what the host's own console prints:
#   ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub
# Then add the lines to ~/.ssh/known_hosts, or set each key as hostKey of its connection.
`;

interface Asked {
  /** Short names of the hosts at this address, or behind it. */
  readonly names: string[];
  readonly connection: Connection;
}

/** @returns false when a host did not answer, or has another key than the known one */
export async function printHostKeys(texts: Readonly<Record<string, string>>, say: (line: string) => void) {
  say(HEAD);
  const all: boolean[] = [];
  for (const [place, asked] of placesIn(readConfiguration(texts).connections)) {
    const { isRight, lines } = await ask(place, asked);
    for (const line of lines) say(line);
    all.push(isRight);
  }
  return all.every(Boolean);
}

async function ask(place: string, { names, connection }: Asked) {
  const title = `# ${names.join(", ")}:`;
  const unknown = unknownJump(connection.proxy);
  if (unknown !== undefined)
    return {
      isRight: false,
      lines: [
        `${title} behind ${unknown}, whose key is not in known_hosts yet. Add its line above, then run this again.`,
      ],
    };
  try {
    const key = await askForKey(place, connection);
    const known = connection.hostKey;
    if (known !== undefined && printOf(known) !== printOf(key)) {
      const found = `shows ${printOf(key)}, but ${printOf(known)} is known`;
      return { isRight: false, lines: [`${title} ${found}. Find out why before you trust it.`] };
    }
    return {
      isRight: true,
      lines: [`${title} ${printOf(key)}${known === undefined ? "" : ", as known"}`, `${place} ${key}`],
    };
  } catch (error) {
    return { isRight: false, lines: [`${title} ${error instanceof Error ? error.message : String(error)}`] };
  }
}

/** Groups the connections by their name in known_hosts. Jump hosts come before the hosts behind them. */
function placesIn(all: readonly Completed[]): Map<string, Asked> {
  const places = new Map<string, Asked>();
  const add = (name: string, connection: Connection) => {
    if (connection.proxy) add(`jump host of ${name}`, connection.proxy);
    const { host, port = 22 } = connection;
    const place = port === 22 ? host : `[${host}]:${port}`;
    const asked = places.get(place) ?? { names: [], connection };
    if (!asked.names.includes(name)) asked.names.push(name);
    places.set(place, asked);
  };
  for (const { where, connection } of all) {
    const { data } = connectionSchema.safeParse(connection);
    if (data)
      add(/(?:hosts|metas|host)\.(.+)\.connection$/.exec(where)?.[1] ?? where, {
        ...data,
        dialErrorLimit: 1,
      });
  }
  return places;
}

/** The first jump host without a known key. */
function unknownJump(proxy: Connection | undefined): string | undefined {
  if (!proxy) return undefined;
  const isKnown = proxy.hostKey !== undefined || proxy.insecureIgnoreHostKey === true;
  return unknownJump(proxy.proxy) ?? (isKnown ? undefined : proxy.host);
}

/**
 * Fetches the key that the host presents, without verifying it.
 * @param name the host's name in error messages
 */
export function askForKey(name: string, connection: Connection): Promise<string> {
  return shownKey(connection, {
    name,
    where: "connection",
    deadAfterMs: 10_000,
    signal: new AbortController().signal,
  });
}

export function printOf(key: string): string {
  const parsed = parseHostKey(key);
  return parsed ? fingerprint(parsed.blob) : "no key";
}
