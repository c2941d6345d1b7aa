/**
 * What must hold once a command has succeeded, no matter what was killed before:
 *
 * - The writers write on the side that the command was to make active, and nowhere else.
 * - Everything that was ever acknowledged still exists.
 * - No znode's history went backwards.
 * - This package has left no process, lock or temporary file behind.
 */
import { existsSync } from "node:fs";
import { getOppositeSide } from "../../core/engine/advice";
import type { Stat } from "../../core/zookeeper/protocol/client";
import { queryServerMode } from "../lab/old-zookeeper";
import { ZK_CLIENT_PORT } from "../lab/layout";
import type { LedgerEntry } from "../lab/load/ledger";
import type { Load } from "../lab/load/process";
import { verifyLedger } from "../lab/load/verify";
import { pollUntil } from "../lab/wait";
import { isEphemeral, readAllZnodeStats } from "../e2e/harness/tree";
import { catchErrorAsFinding, type ChaosFinding } from "./finding";
import { waitForNoLeftovers } from "./leftovers";
import { listClientConnections, listSideServers, type Side, type Subject } from "./subject";
import { findForwardingLeftovers, FORWARDING_ON_FILE } from "../lab/forwarding";
import type { HostSpec } from "../lab/layout";

/** Within this time, a side must come up, sessions must expire, and replicas must become active. */
const RECOVERY_TIMEOUT_MS = 60_000;

export class Invariants {
  /** The stats of all znodes at the last check, except ephemeral ones. */
  private stats: ReadonlyMap<string, Stat> = new Map();
  private checked = 0;

  constructor(
    private readonly subject: Subject,
    private readonly load: Load,
  ) {}

  /** Checks everything, but verifies only the writes since the last check. {@link verifyAllWrites} verifies all writes. */
  async check(active: Side): Promise<ChaosFinding[]> {
    const { lab } = this.subject;
    const fenced = await catchErrorAsFinding("stuck", async () => {
      await this.load.waitForWrites();
      await this.subject.waitUntilConsumersHealthy(active);
      await this.waitUntilAllServe(active);
      if (this.isClientPortForwarded(active)) await this.waitUntilAllServe(getOppositeSide(active));
    });
    const both =
      fenced.length > 0
        ? []
        : await catchErrorAsFinding("split brain", () => this.waitUntilOtherSideIsUnused(active));
    if (fenced.length + both.length > 0) return [...fenced, ...both];
    await this.load.sendCommand("pause");
    const entries = this.load.entries();
    const findings = [
      ...(await this.findLostWrites(entries.slice(this.checked), active)),
      ...(await catchErrorAsFinding("lost", async () => this.subject.verifyConsumerData?.())),
      ...(this.subject.movesAll ? await this.findHistoryRegressions(active) : []),
      ...(await catchErrorAsFinding("left over", async () =>
        waitForNoLeftovers(
          lab,
          this.isClientPortForwarded(active) ? listSideServers(lab, getOppositeSide(active)) : [],
        ),
      )),
      ...(this.subject.forwards && !this.isClientPortForwarded(active)
        ? await findForwardingLeftovers(lab)
        : []
      ).map((what): ChaosFinding => ({ kind: "left over", what })),
    ];
    this.checked = entries.length;
    await this.load.sendCommand("resume");
    return findings;
  }

  /** Verifies every write that was acknowledged since the beginning. */
  async verifyAllWrites(active: Side): Promise<ChaosFinding[]> {
    await this.load.sendCommand("pause");
    const findings = await this.findLostWrites(this.load.entries(), active);
    await this.load.sendCommand("resume");
    return findings;
  }

  /** Whether the other side's hosts forward their client port. The new hosts do so after a rollback, but not after an undo. */
  private isClientPortForwarded(active: Side): boolean {
    const { lab, forwards } = this.subject;
    const isSetToForward = ({ name }: HostSpec) =>
      existsSync(lab.host(name).toMachinePath(FORWARDING_ON_FILE));
    return forwards && (active === "target" || listSideServers(lab, "target").some(isSetToForward));
  }

  private async waitUntilOtherSideIsUnused(active: Side): Promise<void> {
    const { lab, movesAll } = this.subject;
    const others = listSideServers(lab, active === "source" ? "target" : "source");
    await pollUntil(
      `nobody is served by the other side than the ${active}`,
      async () => {
        for (const spec of others) {
          const left = listClientConnections(this.subject, spec).map(({ address }) => address);
          if (left.length > 0) return `${left.join(", ")} connected to ${spec.name}`;
          const mode = movesAll && !this.isClientPortForwarded(active) ? await queryServerMode(spec) : "";
          if (/leader|follower|standalone/.test(mode)) return `${spec.name} is ${mode}`;
        }
        return undefined;
      },
      RECOVERY_TIMEOUT_MS,
    );
  }

  /** Waits until every server of the active side serves, including those that were stopped for the move. */
  private async waitUntilAllServe(active: Side): Promise<void> {
    const servers = listSideServers(this.subject.lab, active);
    await pollUntil(
      `every server of the ${active} serves`,
      async () => {
        const modes = await Promise.all(servers.map((spec) => queryServerMode(spec)));
        return modes.every((mode) => /^(leader|follower)$/.test(mode)) ? undefined : modes.join(", ");
      },
      RECOVERY_TIMEOUT_MS,
    );
  }

  private async findLostWrites(entries: readonly LedgerEntry[], active: Side): Promise<ChaosFinding[]> {
    const { lab } = this.subject;
    const connect = lab.inventory[this.subject.movesAll && active === "target" ? "new" : "old"];
    const { missing } = await verifyLedger(entries, connect, lab.clickhouse);
    return missing.map((what) => ({ kind: "lost", what }));
  }

  /** Compares each znode's stat with the previous check, and reports any zxid or version that has decreased. */
  private async findHistoryRegressions(active: Side): Promise<ChaosFinding[]> {
    const [server] = listSideServers(this.subject.lab, active);
    const now = await readAllZnodeStats(`${server?.address}:${ZK_CLIENT_PORT}`);
    const findings: ChaosFinding[] = [];
    for (const [path, stat] of now) {
      const before = this.stats.get(path);
      // Skip new znodes, including those that were recreated under the same name, as ClickHouse does.
      if (before === undefined || stat.czxid > before.czxid) continue;
      for (const field of ["czxid", "mzxid", "version", "cversion", "aversion"] as const) {
        if (stat[field] >= before[field]) continue;
        findings.push({
          kind: "history",
          what: `${path}: ${field} fell from ${before[field]} to ${stat[field]}`,
        });
      }
    }
    this.stats = new Map([...now].filter(([, stat]) => !isEphemeral(stat)));
    return findings;
  }
}
