/** Asks a server for its state (`srvr`) and its metrics (`mntr`). */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable, ifReachable } from "../engine/errors";
import type { Dialler, Endpoint, HostAccess, World } from "../transports/contract";
import { DialFailed } from "../transports/contract";
import type { Answer, AskOptions, Mode, Word } from "./client/fourlw";
import { ask, parseSrvr } from "./client/fourlw";
import { isListening } from "../transports/sockets";
import { endpointsOf, type Ensemble } from "./side";

/**
 * A loopback address that no client is configured with. It is the only way to a following server's client port: our
 * connections come from sshd, so neither their user nor their source address tells them from a local client's.
 */
export const RESERVED_ADDRESS = "127.80.90.75";

/** The answer to `srvr`. A server that is not `serving` cannot take writes. */
export type SrvrAnswer =
  | {
      readonly kind: "serving";
      readonly mode: Mode;
      readonly version: string;
      readonly zxid: bigint;
      readonly nodeCount: number;
    }
  | { readonly kind: Exclude<Answer["kind"], "answered"> | "unreadable" | "late" };

/**
 * If a 3.7 server is asked before its database is open, it accepts the connection but never answers
 * (NullPointerException in the command's thread). So we ask again after this time.
 */
const ANEW_AFTER_MS = 2000;
/** How long a busy server or a slow host may take to answer. */
const BUSY_MS = 10_000;

/** Gives up early. For cases where others wait, and a server that does not answer can be treated as down. */
export async function askSrvr(server: Endpoint): Promise<SrvrAnswer> {
  return readSrvr(await askWithin(ANEW_AFTER_MS, server, "srvr"));
}

/** Waits longer. For decisions that depend on the answer: a slow server must not count as down. */
export async function askPatiently(server: Endpoint): Promise<SrvrAnswer> {
  return readSrvr(await askWithin(BUSY_MS, server, "srvr"));
}

function readSrvr(answer: Answer | Late): SrvrAnswer {
  if (answer.kind !== "answered") return { kind: answer.kind };
  const { mode, version, zxid, nodeCount } = parseSrvr(answer.text);
  if (mode === undefined || version === undefined || zxid === undefined) return { kind: "unreadable" };
  return { kind: "serving", mode, version, zxid, nodeCount: nodeCount ?? 0 };
}

/** The answer of one of several servers. `answer` is missing if the host cannot be reached. */
export interface Answered {
  readonly name: string;
  readonly answer?: SrvrAnswer;
}

/** Asks all servers at the same time. */
export function askEach(
  world: World,
  ensemble: Ensemble,
  ask: typeof askPatiently = askSrvr,
): Promise<Answered[]> {
  const servers = endpointsOf(world, ensemble);
  return Promise.all(
    servers.map(async (server) => ({ name: server.host.name, answer: await ifReachable(ask(server)) })),
  );
}

/** The highest last zxid that any of the servers reports. Undefined if none is serving. */
export async function highestZxid(world: World, ensemble: Ensemble): Promise<bigint | undefined> {
  const answers = await askEach(world, ensemble, askPatiently);
  const zxids = answers.map(({ answer }) => (answer?.kind === "serving" ? answer.zxid : undefined));
  return zxids.reduce((a, b) => (a === undefined || (b !== undefined && b > a) ? b : a), undefined);
}

/** Whether its process is up, with a quorum or without. */
export function runs({ answer }: Pick<Answered, "answer">): boolean {
  return answer?.kind === "serving" || answer?.kind === "notServing";
}

/** Whether the server has a leader, or is the leader. A read-only server has lost its leader. */
export function isLed({ answer }: Pick<Answered, "answer">): boolean {
  return answer?.kind === "serving" && answer.mode !== "read-only";
}

/** Waits as long as a busy server may need. */
export function askWord(server: Endpoint, word: Word): Promise<Answer | Late> {
  return askWithin(BUSY_MS, server, word);
}

export type Late = { readonly kind: "late" };

/** Asks again every {@link ANEW_AFTER_MS}, and returns the first answer. */
async function askWithin(patienceMs: number, server: Endpoint, word: Word): Promise<Answer | Late> {
  const over = new AbortController();
  const asked: Promise<Answer | Late>[] = [];
  try {
    for (let timeoutMs = patienceMs; timeoutMs > 0; timeoutMs -= ANEW_AFTER_MS) {
      asked.push(orLate(askPastFirewall(server, word, { timeoutMs, signal: over.signal })));
      const more =
        timeoutMs > ANEW_AFTER_MS ? [pause(ANEW_AFTER_MS, undefined, { signal: over.signal })] : [];
      const answer = await Promise.race([...asked, ...more]);
      if (answer) return answer;
    }
    return { kind: "late" };
  } finally {
    over.abort();
  }
}

/** A connection over loopback that takes longer may have been dropped by the host's own firewall. */
const LOOPBACK_MS = 200;

/** While a server follows, its host refuses its usual address to us, too. */
async function askPastFirewall(server: Endpoint, word: Word, options: AskOptions): Promise<Answer> {
  const refused = await ask(server, word, options);
  if (refused.kind !== "refused" || server.address !== undefined) return refused;
  const second = ask({ ...server, address: RESERVED_ADDRESS }, word, options).catch((error: unknown) => {
    // sshd may not forward to that address.
    if (error instanceof DialFailed) return refused;
    throw error;
  });
  const prompt = await Promise.race([second, pause(LOOPBACK_MS, undefined, { ref: false })]);
  if (prompt) return prompt;
  const { host, port } = server;
  return runsScripts(host) && !(await isListening({ host, port })) ? refused : second;
}

function runsScripts(host: Dialler): host is HostAccess {
  return "script" in host;
}

async function orLate(asked: Promise<Answer>): Promise<Answer | Late> {
  try {
    return await asked;
  } catch (error) {
    // The next command on the host will show whether the host itself is lost.
    if (error instanceof HostUnreachable && !(error instanceof DialFailed)) return { kind: "late" };
    throw error;
  }
}

export function isLead(mode: Mode): boolean {
  return mode === "leader" || mode === "standalone";
}

/** `zk1 leader 3.4.14, zk2 is out of reach` */
export function formatEach(servers: readonly Answered[]): string {
  return servers
    .map(({ name, answer }) => `${name} ${answer ? formatAnswer(answer) : "is out of reach"}`)
    .join(", ");
}

export function formatAnswer(answer: SrvrAnswer): string {
  switch (answer.kind) {
    case "serving":
      return `${answer.mode} ${answer.version}`;
    case "notServing":
      return "runs without a quorum";
    case "refused":
      return "nobody listens";
    case "silent":
      return "accepts connections, but does not answer";
    case "late":
      return "does not answer in time";
    case "notWhitelisted":
      return "does not allow srvr";
    case "unreadable":
      return "answers something that is not ZooKeeper's";
  }
}
