/** Runs the load in its own process next to a test or the demo, and checks its ledger. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Inventory } from "../inventory";
import { getCheckoutDir, getInventoryFile } from "../layout";
import { killProcessSession } from "../processes";
import { pollUntil } from "../wait";
import { sendLoadCommand } from "./control";
import {
  computeStatementStats,
  LedgerReader,
  getWriterName,
  type LedgerEntry,
  type StatementStats,
} from "./ledger";
import { verifyLedger, type LedgerVerification } from "./verify";

export interface LoadOptions {
  /** Inserted blocks per second on each replica. @default 10 */
  readonly inserts?: number;
  /** SELECTs per second on each replica. @default 0 */
  readonly selects?: number;
  /** Quorum inserts per second, and as many ON CLUSTER statements, on each replica. They are never paused. @default 0 */
  readonly fragile?: number;
  /** Znodes created per second. @default 50 */
  readonly znodes?: number;
  /** Seconds that a statement waits for ClickHouse's answer. @default 20 */
  readonly timeout?: number;
}

/**
 * Options for a load that keeps running during a move. It has only ClickHouse clients, whose timeout exceeds the 143 s
 * for which the server retries an insert by default.
 */
export const NEVER_PAUSED = { znodes: 0, timeout: 150 } satisfies LoadOptions;

export class Load {
  private constructor(
    private readonly child: ChildProcess,
    private readonly ledger: LedgerReader,
  ) {}

  /** Starts the load with an empty ledger in `directory`, and waits until each writer has an acknowledged write. */
  static async start(directory: string, options: LoadOptions = {}): Promise<Load> {
    const ledger = join(directory, "ledger.jsonl");
    rmSync(ledger, { force: true });
    const log = openSync(join(directory, "load.log"), "w");
    const rates = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
    const child = spawn(
      process.execPath,
      [
        "--import",
        "tsx",
        join(getCheckoutDir(), "test/lab/load/main.ts"),
        "--while-stdin",
        "--ledger",
        ledger,
        ...rates,
      ].concat("--inventory", getInventoryFile()),
      { cwd: getCheckoutDir(), detached: true, stdio: ["pipe", log, log] },
    );
    closeSync(log);
    const load = new Load(child, new LedgerReader(ledger));
    const writers = (options.inserts === 0 ? 0 : 2) + (options.znodes === 0 ? 0 : 1);
    const ended = once(child, "exit").then(() => {
      throw new Error(`the load ended: ${readFileSync(join(directory, "load.log"), "utf8")}`);
    });
    ended.catch(() => undefined);
    const writing = pollUntil("the load writes", async () => {
      const seen = collectWriterNames(existsSync(ledger) ? load.entries() : []);
      return seen.size >= writers ? undefined : `acknowledged so far: ${[...seen].join(", ") || "nothing"}`;
    });
    try {
      await Promise.race([writing, ended]);
    } catch (error) {
      await load.end();
      throw error;
    }
    return load;
  }

  /**
   * Sends `pause`, `resume`, `repoint CONNECT` or `status`.
   * @throws Error if the load generator rejects the command
   */
  sendCommand(command: string): Promise<string> {
    return sendLoadCommand(command);
  }

  entries(): readonly LedgerEntry[] {
    return this.ledger.entries();
  }

  /** @param since ignore statements before this Unix time, in milliseconds */
  getStatementStats(since = 0): StatementStats {
    return computeStatementStats(this.entries().filter(({ at }) => at >= since));
  }

  /** Waits until each writer has another acknowledged write. */
  async waitForWrites(): Promise<void> {
    const since = Date.now();
    const all = collectWriterNames(this.entries());
    await pollUntil("every writer is acknowledged again", async () => {
      const now = collectWriterNames(this.entries().filter(({ at }) => at > since));
      const silent = [...all.difference(now)];
      if (silent.length === 0) return undefined;
      const notes = this.entries().flatMap((entry) => (entry.kind === "note" ? [entry.text] : []));
      return [`silent: ${silent.join(", ")}. The load's last notes:`, ...notes.slice(-5)].join("\n");
    });
  }

  /** Checks that every write that was acknowledged so far is in `connectString` and on every replica. */
  verify(inventory: Inventory, connectString: string): Promise<LedgerVerification> {
    const replicas = Object.values(inventory.hosts).filter(({ role }) => role === "clickhouse");
    return verifyLedger(this.entries(), connectString, replicas);
  }

  /** Kills the load at once. Writes that were not answered yet are not in the ledger. */
  async end(): Promise<void> {
    if (this.child.pid === undefined || this.child.exitCode !== null) return;
    killProcessSession(this.child.pid);
    await pollUntil("the load is gone", async () =>
      this.child.exitCode === null && this.child.signalCode === null ? "it still runs" : undefined,
    );
  }
}

function collectWriterNames(entries: readonly LedgerEntry[]): Set<string> {
  return new Set(entries.flatMap((entry) => getWriterName(entry) ?? []));
}
