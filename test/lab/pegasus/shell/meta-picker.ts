/**
 * Chooses which meta the shell asks. The real shell picks one of `--cluster` at random, up to three times. A stopped
 * meta either refuses the connection at once or makes the shell hang until its timeout. So a request may fail although
 * a meta leads, and may take half a minute.
 *
 * Here the picks depend on a seed: `[stand_in] seed` of the shell's config.ini, the host, and how many shells ran there
 * before. The picks of each shell are in `pegasus_shell.data/log/picks.log`, with its seed.
 */
import { createHash } from "node:crypto";
import { appendFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { hostname } from "node:os";
import { dirname } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Config } from "../server/config";
import { callServer, type Calls, type Reply } from "../server/protocol";

const MAX_ATTEMPTS = 3;
/** How long the real shell waits for a meta's answer. */
const TIMEOUT_MS = 10_000;
const LOG = "pegasus_shell.data/log/picks.log";
const NO_ANSWER = ["ERR_NETWORK_FAILURE", "ERR_TIMEOUT", "ERR_FORWARD_TO_OTHERS"];

export class MetaPicker {
  private readonly seed: string;
  private readonly timeScale: number;
  private drawn = 0;

  /**
   * @param config the shell's config.ini. Its `time_scale` shortens timeouts to match the lab's other shortened
   * intervals.
   */
  constructor(config: Config | undefined) {
    const shellsBefore = existsSync(LOG) ? readFileSync(LOG, "utf8").split("\nshell ").length : 0;
    this.seed = `${config?.text("stand_in", "seed", "1") ?? "1"} ${hostname()} ${shellsBefore}`;
    this.timeScale = config?.getNumber("stand_in", "time_scale", 1) ?? 1;
    this.appendToLog(`\nshell with seed ${this.seed}:`);
  }

  async callRandomMeta<K extends keyof Calls>(
    metas: readonly string[],
    name: K,
    body: Calls[K]["request"],
    timeoutMs = TIMEOUT_MS,
  ): Promise<Reply<K>> {
    let reply: Reply<K> = { err: "ERR_TIMEOUT" };
    for (let tried = 0; tried < MAX_ATTEMPTS; tried++) {
      const meta = metas[Math.floor(this.nextRandom() * metas.length)] ?? "";
      const hangs = this.nextRandom() < 0.5;
      reply = await callWithRedirect(meta, name, body, timeoutMs);
      if (!NO_ANSWER.includes(reply.err)) break;
      if (hangs) {
        await pause(timeoutMs * this.timeScale);
        reply = { err: "ERR_TIMEOUT" };
      }
      this.appendToLog(` ${name} of ${meta}: ${reply.err};`);
    }
    return reply.err === "ERR_FORWARD_TO_OTHERS" ? { err: "ERR_TIMEOUT" } : reply;
  }

  /** Returns a deterministic pseudo-random number in [0, 1). */
  private nextRandom(): number {
    const hash = createHash("sha256").update(`${this.seed} ${this.drawn++}`).digest();
    return hash.readUInt32BE() / 2 ** 32;
  }

  private appendToLog(text: string): void {
    mkdirSync(dirname(LOG), { recursive: true });
    appendFileSync(LOG, text);
  }
}

/** Calls a meta, and follows its redirect to the leader if it is not the leader itself. */
async function callWithRedirect<K extends keyof Calls>(
  meta: string,
  name: K,
  body: Calls[K]["request"],
  timeoutMs: number,
): Promise<Reply<K>> {
  const reply = await callServer(meta, name, body, timeoutMs);
  const { err, leader } = reply;
  return err === "ERR_FORWARD_TO_OTHERS" && leader !== undefined
    ? callServer(leader, name, body, timeoutMs)
    : reply;
}
