/** `npx pulumi-zookeeper status`: the verification of the ensembles, plus the state of the forwarding and the consumers. */
import { ifReachable } from "../../engine/errors";
import { formatOperation, type ActiveSide } from "../../engine/operation";
import type { Row } from "../../report/model";
import { LEVELS, type Finding, type Level } from "../../zookeeper/observation/verify-serving";
import type { MigrationArgs } from "../state/args";
import type { Context } from "../state/context";
import { readDrift } from "./consumer-drift";
import { verifyMigration, type Verification } from "./verification";
import { historyOf, readMigration, withMigrationRuntime } from "../session/open";
import { formatWrites, WRITES_GO_ON } from "../session/status";
import type { History } from "../state/history";
import { readJournal } from "../session/session";
import { namesOf } from "../../arguments/hosts";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { formatForwarded, type ForwardedClient } from "../../zookeeper/observation/forwarded-clients";
import { forwardingOf } from "../../zookeeper/server/forwarding-rules";
import { forwardedClients, isForwarding } from "../preflight/forwarding";

/** `npx pulumi-zookeeper status --json` prints this. */
export interface MigrationStatus {
  /** The most severe level among the findings. */
  readonly level: Level;
  readonly active: ActiveSide;
  readonly finalized: boolean;
  readonly servers: Verification["servers"];
  /** The clients that used the old addresses in the last week. Absent unless the old hosts forward. */
  readonly forwarded?: readonly ForwardedClient[];
  readonly findings: readonly Finding[];
}

type OfServers = Pick<MigrationStatus, "servers" | "forwarded" | "findings">;

/** Changes nothing, and takes no lock. */
export function observeStatus(args: MigrationArgs): Promise<MigrationStatus> {
  return withMigrationRuntime(args, async (runtime) => {
    const history = await (args.finalized ? readFinalized(runtime, args) : readMigration(runtime, args));
    const context = { runtime, args, history };
    const [ofServers, ofConsumers] = await Promise.all([observeServers(context), observeConsumers(context)]);
    const findings = [...ofConsumers, ...ofServers.findings];
    const level =
      LEVELS.findLast((candidate) => findings.some((finding) => finding.level === candidate)) ?? "ok";
    return {
      level,
      active: history.active,
      finalized: history.finalized,
      ...ofServers,
      findings,
    };
  });
}

/** Reads the journal from the target's hosts only, because the old hosts may be gone. */
async function readFinalized(runtime: RuntimeContext, args: MigrationArgs): Promise<History> {
  const entries = await readJournal(runtime, namesOf(args.target.hosts));
  return { ...historyOf(entries, args), active: "target", finalized: true };
}

export async function observeServers(context: Context): Promise<OfServers> {
  const [{ servers, findings }, forwarded, unforwarded] = await Promise.all([
    verifyMigration(context),
    forwardedClients(context),
    checkForwards(context),
  ]);
  return { servers, forwarded, findings: [...findings, ...unforwarded] };
}

async function checkForwards({ runtime, history }: Context): Promise<Finding[]> {
  const { servers } = runtime.ensemble("source");
  const states = await Promise.all(
    isForwarding(history) ? servers.map(({ endpoint }) => ifReachable(forwardingOf(endpoint))) : [],
  );
  return states.flatMap((state, index): Finding[] =>
    state && state !== "kept"
      ? [
          {
            level: "warning",
            text: `${servers[index]?.name}: nothing keeps its client port forwarded. pulumi up repairs it.`,
          },
        ]
      : [],
  );
}

async function observeConsumers({ runtime, args, history }: Context): Promise<Finding[]> {
  const { active: to, pendingMove } = history;
  const writes = formatWrites(history, {
    consumers: args.consumers.map(({ name }) => name),
    active: args.active,
  });
  if (writes !== WRITES_GO_ON)
    return [{ level: "critical", text: writes.replace(/\n.*/s, " Run pulumi up.") }];
  if (pendingMove)
    return [{ level: "warning", text: `a ${formatOperation(pendingMove.plan.operation)} is half done` }];
  const drifts = await Promise.all(
    args.consumers.map((consumer) => readDrift(runtime, { consumer, migration: args, to }, history)),
  );
  return drifts.flatMap(({ changed, unseen }) => [
    ...changed.map((text): Finding => ({ level: "warning", text: `${text}. pulumi up repairs it.` })),
    ...unseen.map((text): Finding => ({ level: "unknown", text })),
  ]);
}

/**
 * Formats the status as rows, such as `Target  zk1 follower, zk2 leader, zk3 follower`, plus a row for each finding.
 */
export function rowsOfStatus({ servers, forwarded, findings }: OfServers): Row[] {
  const titled = (word: string) => word.replace(/^./, (first) => first.toUpperCase());
  return [
    ...Object.entries(servers).map(([side, modes]): Row => [
      titled(side),
      Object.entries(modes)
        .map((entry) => entry.join(" "))
        .join(", "),
    ]),
    ...(forwarded?.some(({ isCurrent }) => isCurrent) === false ? [["Forwarded", "nobody"] as const] : []),
    ...(forwarded ?? []).map((client): Row => [
      client.isCurrent ? "Forwarded" : "Earlier",
      formatForwarded(client),
    ]),
    ...findings.map(({ level, text }): Row => [titled(level), text]),
  ];
}
