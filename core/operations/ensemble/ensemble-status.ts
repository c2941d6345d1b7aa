/**
 * `pulumi-zookeeper status` for a managed ensemble (one that this package has installed), whether it stands alone or its migration
 * is finalized: its quorum, its members, and its drift from the arguments. Changes nothing, and takes no lock.
 */
import { ask, askEach, assumeIfUnknown, listEvidence } from "../../engine/ask";
import { reconstructRuns } from "../../engine/journal";
import type { ActiveSide } from "../../engine/operation";
import { advise, UP } from "../../engine/remedy";
import { findReachable } from "../../host/reachable";
import { checkFormerMembersStopped } from "../../migration/preflight/members/former-members";
import { readJournal } from "../../migration/session/locked-journal";
import type { Row } from "../../report/model";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import {
  createFinding,
  formatMode,
  toFinding,
  verifyServing,
  type Finding,
  type Serving,
  type ServingVerification,
} from "../../zookeeper/observation/verify-serving";
import { getZxidCounter } from "../../zookeeper/protocol/files/zxid-order";
import { findHighestZxid, isLeader } from "../../zookeeper/protocol/srvr";
import { listKeptCopies, type KeptCopy } from "../../zookeeper/server/data/backup";
import {
  formatServers,
  type Ensemble,
  type Server,
  type ServerStatus,
} from "../../zookeeper/server/ensemble";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { observeDrift } from "./drift";
import { isRebuildDue } from "./hold-consumers";
import { withQuickEnsembleRuntime } from "./members";
import { verifyRecordedMigrations, type RecordedMigrations } from "./recorded-migrations";

export const CONSUMERS_HELD = createFinding(
  "critical",
  "WRITES ARE PAUSED for consumers that await their rebuild after a restart on older data.",
  advise`Run ${UP}.`,
);

interface MemberStatus {
  /** `leader`, `follower`, `stopped`, `no quorum`, `unreachable`, … */
  readonly mode: string;
  /** Absent unless the server is serving. */
  readonly version?: string;
  /** How many committed transactions the server has not applied yet. Absent unless it is serving. */
  readonly lagTxns?: number;
}

export interface EnsembleHealth {
  /** How many members serve clients, how many must, and how many there are. */
  readonly quorum: { readonly serving: number; readonly needed: number; readonly members: number };
  readonly leader?: string;
  readonly members: Readonly<Record<string, MemberStatus>>;
  /** How the hosts differ from the arguments, one line each. */
  readonly drift: readonly string[];
}

export interface KeptCopyOnHost extends KeptCopy {
  readonly host: string;
}

export interface EnsembleStatus {
  readonly serving: Serving;
  /** For a target, the side that should serve. Absent if its journals cannot be read. */
  readonly expected?: ActiveSide;
  readonly ensemble: EnsembleHealth;
  readonly findings: readonly Finding[];
  readonly keptCopies: readonly KeptCopyOnHost[];
  /** Whether the servers must stay stopped, for example because a move has left them. */
  readonly isLeftDown: boolean;
}

/** @param options.isTarget whether the ensemble is the target of a migration that Pulumi's state lacks */
export function observeEnsembleStatus(
  args: EnsembleArgs,
  { isTarget = false } = {},
): Promise<EnsembleStatus> {
  return withQuickEnsembleRuntime(args, async (runtime) => {
    // This comes first, because it detects forwarding, which changes the address at which the ensemble's servers are asked.
    const comparison = await ask(observeDrift(runtime, args, { wasInstalled: true, isTarget }));
    // The quorum is reported even if the files cannot be compared, for example without the local copy of a keytab.
    const { drift, leftDown } = assumeIfUnknown(comparison, { drift: [], leftDown: undefined });
    const ensemble = runtime.ensemble("target");
    const [verification, keptCopies] = await Promise.all([
      verifyServing(ensemble),
      observeKeptCopies(ensemble.servers),
    ]);
    // The servers are asked again, so that writes during the observation do not count as lag.
    const statuses = await ensemble.status({ quick: true });
    const migrations = await verifyRecordedMigrations(runtime, statuses, isTarget);

    const findings = [...migrations.findings];
    // Servers that are meant to be stopped get one warning, instead of the findings about an outage.
    const whyStopped = leftDown ?? explainIdleTarget(migrations, statuses);
    const shouldServe = migrations.side === "target";
    if (whyStopped && !shouldServe)
      findings.push({ level: "warning", text: `the servers stay stopped: ${whyStopped}` });
    else findings.push(...verification.findings);
    for (const line of drift) findings.push({ level: "warning", text: `drift: ${line}` });
    if (comparison.state === "unknown")
      findings.push({ level: "unknown", text: `drift was not checked: ${comparison.error.message}` });
    findings.push(...(await describeFormerMembers(ensemble, args)));
    findings.push(...(await describeHeldConsumers(runtime)));

    return {
      serving: verification.serving,
      expected: migrations.side,
      ensemble: { ...summarizeMembers(ensemble, verification, statuses), drift },
      findings,
      keptCopies,
      isLeftDown: leftDown !== undefined,
    };
  });
}

/** Lists the copies of data that undone moves have left. A host that cannot be read is left out, and has a finding of its own. */
export async function observeKeptCopies(servers: readonly Server[]): Promise<KeptCopyOnHost[]> {
  const copies = await askEach(servers, async ({ name, host, ensemble }) =>
    (await listKeptCopies(host, ensemble)).map((copy) => ({ host: name, ...copy })),
  );
  return listEvidence(copies).flat();
}

/** Reports the former members whose servers still run, or else that no host could be checked. */
export async function describeFormerMembers(ensemble: Ensemble, args: EnsembleArgs): Promise<Finding[]> {
  const [problems, reachable] = await Promise.all([
    checkFormerMembersStopped(ensemble, args),
    findReachable(ensemble.servers.map(({ host }) => host)),
  ]);
  // sshd forwards connections even if it can run no command, so the servers themselves may look healthy.
  const doesAnyServerAnswer = async () =>
    (await ensemble.status({ quick: true })).some(({ answer }) => answer);
  if (reachable.size === 0 && (await doesAnyServerAnswer()))
    return [
      {
        level: "unknown",
        text: `${formatServers(ensemble)}: no login runs a command, so no file on these hosts was checked`,
      },
    ];
  return problems.map((problem) => toFinding("critical", problem));
}

export function formatEnsembleRows({ quorum, leader, members }: EnsembleHealth): Row[] {
  return [
    ["Quorum", `${quorum.serving} of ${quorum.members} members serve; ${quorum.needed} needed`],
    ["Leader", leader ?? "none"],
    ...Object.entries(members).map(([name, { mode, version, lagTxns }]): Row => [
      "Member",
      `${name} ${mode}${version === undefined ? "" : `, ${version}, lag ${lagTxns} transactions`}`,
    ]),
  ];
}

function explainIdleTarget(
  { isUnused }: RecordedMigrations,
  statuses: readonly ServerStatus[],
): string | undefined {
  const areAllStopped = statuses.every(({ answer }) => answer?.kind === "refused");
  return isUnused && areAllStopped ? "the migration was undone, and the source is active" : undefined;
}

async function describeHeldConsumers(runtime: RuntimeContext): Promise<Finding[]> {
  const journal = await ask(readJournal(runtime, runtime.hostNames));
  if (journal.state === "unknown") return [{ level: "warning", text: journal.reason }];
  return isRebuildDue(reconstructRuns(journal.value)) ? [CONSUMERS_HELD] : [];
}

/** @param statuses the servers' answers after `verification`, whose highest zxid they should have reached */
function summarizeMembers(
  ensemble: Ensemble,
  verification: ServingVerification,
  statuses: readonly ServerStatus[],
): Omit<EnsembleHealth, "drift"> {
  const leaderZxid = findHighestZxid(verification.servers) ?? 0n;
  return {
    quorum: {
      serving: verification.servers.filter(({ isOpen }) => isOpen).length,
      needed: ensemble.quorum,
      members: statuses.length,
    },
    leader: statuses.find(isLeader)?.name,
    members: Object.fromEntries(statuses.map((status) => [status.name, toMemberStatus(status, leaderZxid)])),
  };
}

function toMemberStatus(status: ServerStatus, leaderZxid: bigint): MemberStatus {
  const { answer } = status;
  if (answer?.kind !== "serving") return { mode: formatMode(status) };
  // A follower reports a zxid of the previous epoch until the new leader has committed something, which makes the
  // difference huge. The lag is therefore capped at the number of transactions in the leader's epoch.
  const lag = answer.zxid >= leaderZxid ? 0n : leaderZxid - answer.zxid;
  const counter = getZxidCounter(leaderZxid);
  return { mode: answer.mode, version: answer.version, lagTxns: Number(lag < counter ? lag : counter) };
}
