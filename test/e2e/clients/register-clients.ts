/**
 * Concurrent clients that use a few znodes as registers and record a history, and the linearizability check of that
 * history. ZooKeeper's writes are linearizable, and its reads are if they follow a `sync`.
 */
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { getCheckoutDir } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { openNativeSession, ZkFailure, type ZooKeeperSession } from "../../lab/zookeeper-session";

const ZK_NO_NODE = -101;
const ZK_BAD_VERSION = -103;

/** The fields are described in scripts/setup/linearizability-checker/main.go. */
export interface Operation {
  readonly client: number;
  readonly path: string;
  readonly kind: "read" | "write" | "cas";
  readonly outcome: "ok" | "conflict" | "unknown";
  readonly value: string;
  readonly expectedVersion?: number;
  readonly version?: number;
  readonly callNs: number;
  readonly returnNs: number;
}

export const REGISTER_PATHS = ["/register-a", "/register-b", "/register-c"];
const KINDS = ["read", "write", "cas"] as const;
/** The longest pause between two operations of a client, which keeps the history small enough to check. */
const MAX_THINK_TIME_MS = 30;

export class RegisterClients {
  readonly history: Operation[] = [];
  /** How often a client has had to open a new session. */
  sessionsLost = 0;
  private readonly running: Promise<void>[] = [];
  private isStopping = false;
  private valuesWritten = 0;

  private constructor() {}

  /** Creates the registers, and starts one client for each connect string. */
  static async start(connectStrings: readonly [string, ...string[]]): Promise<RegisterClients> {
    const session = await openNativeSession(connectStrings[0]);
    await Promise.all(REGISTER_PATHS.map((path) => session.create(path, ""))).finally(() => session.close());
    const clients = new RegisterClients();
    clients.add(connectStrings);
    return clients;
  }

  /** Starts one more client for each connect string. */
  add(connectStrings: readonly string[]): void {
    for (const connectString of connectStrings) {
      const client = this.runClient(this.running.length, connectString);
      client.catch(() => undefined); // Rethrown by `stop`.
      this.running.push(client);
    }
  }

  /** Waits until every client has completed a new operation of each kind, and every register has been read. */
  async waitForProgress(): Promise<void> {
    const sinceNs = readClockNs();
    await pollUntil(
      "every client reads, writes and compares-and-sets",
      async () => {
        const done = this.history.filter(({ callNs, outcome }) => callNs > sinceNs && outcome === "ok");
        const seen = new Set(
          done.flatMap(({ client, kind, path }) => [`${kind} by ${client}`, `${kind} of ${path}`]),
        );
        const wanted = [
          ...this.running.flatMap((_, client) => KINDS.map((kind) => `${kind} by ${client}`)),
          ...REGISTER_PATHS.map((path) => `read of ${path}`),
        ];
        const missing = wanted.filter((operation) => !seen.has(operation));
        return missing.length > 0 ? `no ${missing.join(", ")}` : undefined;
      },
      120_000,
    );
  }

  async stop(): Promise<void> {
    this.isStopping = true;
    await Promise.all(this.running);
  }

  private async runClient(client: number, connectString: string): Promise<void> {
    let session = await openNativeSession(connectString);
    // After a read, a client tries a compare-and-set with the version that it has read.
    for (let previous: Operation | undefined; !this.isStopping; await sleep(randomInt(MAX_THINK_TIME_MS))) {
      if (session.isOver) {
        this.sessionsLost++;
        session = await openNativeSession(connectString);
      }
      const afterRead = previous?.kind === "read" ? previous : undefined;
      const path = afterRead?.path ?? REGISTER_PATHS[randomInt(REGISTER_PATHS.length)]!;
      const kind = afterRead ? "cas" : randomInt(3) === 0 ? "write" : "read";
      previous = await this.perform(session, { client, path, kind, expectedVersion: afterRead?.version });
      if (previous) this.history.push(previous);
    }
    await session.close();
  }

  /** @returns undefined for a failed read, which has no effect and tells nothing */
  private async perform(
    session: ZooKeeperSession,
    request: Pick<Operation, "client" | "path" | "kind" | "expectedVersion">,
  ): Promise<Operation | undefined> {
    const { path, kind, expectedVersion } = request;
    const call = { ...request, value: String(++this.valuesWritten), callNs: readClockNs() };
    try {
      if (kind !== "read") {
        const version = await session.set(path, call.value, expectedVersion);
        return { ...call, outcome: "ok", version, returnNs: readClockNs() };
      }
      await session.sync(path);
      const { data, version } = await session.get(path);
      return { ...call, outcome: "ok", value: data.toString(), version, returnNs: readClockNs() };
    } catch (error) {
      if (!(error instanceof ZkFailure) || error.code === ZK_NO_NODE) throw error;
      // Any other error, such as a lost connection or an expired session, leaves open whether a write took effect.
      const outcome = error.code === ZK_BAD_VERSION ? "conflict" : "unknown";
      return kind === "read" ? undefined : { ...call, outcome, returnNs: readClockNs() };
    }
  }
}

function readClockNs(): number {
  return Math.round(performance.now() * 1e6);
}

let checker: Promise<string> | undefined;

/** Builds the checker on first use. @returns its path */
export function setUpChecker(): Promise<string> {
  const script = join(getCheckoutDir(), "scripts/setup/linearizability-checker.mjs");
  // The path is the last line, after any progress lines of the set-up.
  return (checker ??= runOrThrow([process.execPath, script]).then((output) =>
    output.trim().replace(/^[^]*\n/, ""),
  ));
}

/** @returns Porcupine's verdict: `Ok`, `Illegal`, or `Unknown` after a timeout */
export async function checkLinearizability(history: readonly Operation[]): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "history-"));
  try {
    writeFileSync(join(directory, "history.json"), JSON.stringify(history));
    return (await runOrThrow([await setUpChecker(), join(directory, "history.json")])).trim();
  } finally {
    rmSync(directory, { recursive: true });
  }
}
