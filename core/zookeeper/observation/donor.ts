/**
 * Chooses the server whose files are copied, or says why there is none.
 *
 * While an ensemble serves, its leader has every acknowledged write. If it does not serve (in a rollback from a
 * broken ensemble), we take the most advanced usable set of files. Every acknowledged write was synced by a quorum. So
 * if the disks of a quorum can be read, this set has all of them.
 */
import { defineProblem, type Problem } from "../../engine/errors";
import { ifKnown } from "../../engine/fact";
import { type Ensemble, type Member, quorumOf } from "../server/ensemble";
import { beginsHistory } from "../protocol/files/choose-set";
import { parseFileName, showZxid } from "../protocol/files/file-name";
import { entriesOf, type EnsembleFacts, type ServerFacts } from "./observe";
import { trimSlash } from "../discovery/running-config";
import { type Folders } from "../server/data/data-directory";
import { judgeFiles } from "../server/data/judge-files";
import { isEnabled } from "../config/setting-values";
import { isEmptyTree } from "../server/unwritten";

export interface DonorChoice {
  readonly chosen?: Donor;
  readonly problems: readonly Problem[];
}

/**
 * For the way to the target. Refuses a source without exactly one leader and a serving quorum: nothing has to be
 * rescued from it in a hurry. The mode alone is not enough. A leader that has just lost its followers still answers as
 * leader for up to syncLimit ticks (ZooKeeper's `Leader.lead`), but can no longer acknowledge anything.
 */
export function chooseServing(facts: EnsembleFacts): DonorChoice {
  const problems = [...checkUnreachable(facts), ...checkLeaderServes(facts)];
  if (problems.length > 0) return { problems };
  const leader = leaderWithQuorum(facts);
  if (leader) return { chosen: leading(leader), problems: [] };
  return { problems: checkQuorumServes(facts) };
}

/** For an ensemble that keeps serving. Nothing is stopped or staged on its hosts, so a quorum is enough. */
export function checkQuorumServes(facts: EnsembleFacts): Problem[] {
  if (leaderWithQuorum(facts)) return [];
  const hiddenLeader = checkLeaderServes(facts);
  if (hiddenLeader.length > 0) return [...checkUnreachable(facts), ...hiddenLeader];
  return [
    ...checkUnreachable(facts),
    {
      code: "ensemble-without-leader",
      where: facts.servers.map(({ server }) => server.name).join(", "),
      found: `${facts.leader ? "no quorum" : "no single leader"}: ${facts.servers.map(formatMode).join(", ")}`,
      expected: "one leader and its followers",
      fix: "Fix that ensemble first. A move would not fix it.",
    },
  ];
}

/**
 * With `leaderServes=no`, a leader answers `srvr` like a server without a quorum (`Leader.lead` never hands it to the
 * connection factory), so neither its role nor its zxid can be read. Followers count too: an undo may elect one of them.
 */
function checkLeaderServes({ servers }: EnsembleFacts): Problem[] {
  const names = servers
    .filter(({ server, seen }) => !server.observer && !isEnabled(entriesOf(seen), "leaderServes"))
    .map(({ server }) => server.name);
  // A standalone server ignores the setting.
  if (names.length === 0 || servers.length === 1) return [];
  return [
    {
      code: "leader-does-not-serve",
      where: names.join(", "),
      found: "leaderServes=no, with which the leader reports neither its role nor its last zxid",
      expected: "leaderServes=yes, which is ZooKeeper's default",
      fix:
        "Set leaderServes=yes in zoo.cfg, or drop -Dzookeeper.leaderServes=no. Then restart these servers one at a time, " +
        'and last the one that answers srvr with "not currently serving requests". Clients keep their sessions.',
    },
  ];
}

/**
 * The leader, if a quorum serves. It has every acknowledged write, unless a quorum has elected another leader without
 * it.
 */
function leaderWithQuorum(facts: EnsembleFacts): ServerFacts | undefined {
  const serving = facts.servers.filter(
    ({ server, seen }) => !server.observer && seen?.answer.kind === "serving",
  );
  if (serving.length < quorumOf(facts.servers.map(({ server }) => server))) return undefined;
  return facts.servers.find(({ server }) => server.name === facts.leader?.name);
}

function leading({ server }: ServerFacts): Donor {
  return { donor: server.name, donorIs: "leader", donorLeads: true };
}

/** For the rollback. Works without a quorum. If too few disks can be read, it says what could be lost. */
export async function chooseAnyhow(
  ensemble: Ensemble,
  { acceptDataLoss, ...facts }: EnsembleFacts & { readonly acceptDataLoss: boolean },
): Promise<DonorChoice> {
  const judge = async ({ server, seen }: ServerFacts) => ({
    server,
    files: await judgeFiles(ensemble.server(server.name).host, ensemble, seen),
  });
  const leader = leaderWithQuorum(facts);
  // A leader serves from its memory, so the files on its disk may still be missing or broken.
  if (leader && (await judge(leader)).files.kind === "usable") {
    return { chosen: leading(leader), problems: [] };
  }
  const judged = await Promise.all(facts.servers.filter((one) => one.seen).map(judge));
  const usable = judged.flatMap(({ server, files }) =>
    files.kind === "usable" ? [{ server, lastZxid: files.lastZxid }] : [],
  );
  const best = usable.reduce<(typeof usable)[number] | undefined>(
    (a, b) => (a === undefined || b.lastZxid > a.lastZxid ? b : a),
    undefined,
  );
  const unusable = judged.flatMap(({ server, files }) =>
    files.kind === "usable" ? [] : [checkUnusable(server, files.why, leader?.server)],
  );
  if (!best) return { problems: [...unusable, ...checkUnreachable(facts)] };
  const chosen = {
    donor: best.server.name,
    donorIs: `last zxid ${showZxid(best.lastZxid)}`,
    donorLeads: false,
  };
  const needed = ensemble.servers.length - ensemble.quorum + 1;
  if (usable.length >= needed || acceptDataLoss) return { chosen, problems: [] };
  const missing = ensemble.servers.filter(({ name }) => !usable.some((one) => one.server.name === name));
  return {
    chosen,
    problems: [
      ...unusable,
      {
        code: "too-few-usable-disks",
        where: missing.map((server) => server.name).join(", "),
        found: `${usable.length} usable disk${usable.length === 1 ? "" : "s"} of ${ensemble.servers.length} (${best.server.name}, ${chosen.donorIs})`,
        expected: `at least ${needed}: acknowledged writes may be on the others alone`,
        fix:
          `Bring one of them back. Or set acceptDataLoss: true to roll back with ${best.server.name}: ` +
          `every write acknowledged after zxid ${showZxid(best.lastZxid)} would be lost, and none up to it.`,
      },
    ],
  };
}

/**
 * A break in a log no longer matters once a snapshot covers it, and each new leader writes one
 * (`ZooKeeperServer.loadData`).
 * @param leader if the ensemble serves
 */
const checkUnusable = defineProblem(
  "data-files-unusable",
  (server: Member, why: string, leader: Member | undefined) => ({
    where: server.name,
    found: why,
    expected: "a snapshot and logs that can be read",
    fix: leader
      ? `The ensemble serves, so nothing has to be lost. Restart ZooKeeper on ${leader.name}: the next leader writes a new snapshot. Then run the same command again.`
      : "Start a host whose disk is intact.",
  }),
);

/** Predicts from the names of the leader's files that staging would find logs, but no snapshot to replay them on. */
export function checkLeaderHasSnapshot(facts: EnsembleFacts): Problem[] {
  const leader = leaderWithQuorum(facts);
  if (leader?.seen?.answer.kind !== "serving") return [];
  const { snapshots, logs, answer } = leader.seen;
  if (snapshots.some(({ name }) => parseFileName(name))) return [];
  const [first] = logs
    .flatMap(({ name }) => parseFileName(name)?.zxid ?? [])
    .sort((a, b) => (a < b ? -1 : 1));
  if (first === undefined || beginsHistory(first, { isEmptyTree: isEmptyTree(answer) })) return [];
  return [leaderWithoutSnapshot(leader.server.name, first)];
}

const leaderWithoutSnapshot = defineProblem(
  "leader-without-snapshot",
  (leader: string, firstZxid: bigint) => ({
    where: leader,
    found: `no snapshot, and transaction logs that begin at ${showZxid(firstZxid)}`,
    expected:
      "a snapshot, or logs from 0x1 or 0x100000001 on, which prove that no earlier transaction is missing",
    fix: `Restart ZooKeeper on ${leader}, so that it writes a snapshot or another server leads, and run the same command again.`,
  }),
);

/** Checks if the dataDir or dataLogDir argument is not where the running server keeps its data. */
export function checkFolders(facts: EnsembleFacts, side: Folders): Problem[] {
  return facts.servers.flatMap(({ server, seen }) => {
    const config = ifKnown(seen?.config);
    if (!config) return [];
    return (["dataDir", "dataLogDir"] as const)
      .filter((key) => config.folders[key] !== trimSlash(side[key]))
      .map((key) => ({
        code: "data-folder-differs",
        where: `${server.name}:${config.path ?? "zoo.cfg"}`,
        found: `${key}=${config.folders[key]}`,
        expected: `${key}=${side[key]}, as the arguments say`,
        fix: `Correct the argument source.${key}: the data would be taken from the wrong folder. All servers need the same.`,
      }));
  });
}

function checkUnreachable({ servers }: EnsembleFacts): Problem[] {
  return servers
    .filter(({ seen }) => !seen)
    .map(({ server, unreachable }) => ({
      code: "server-host-unreachable",
      where: server.name,
      found: `that it cannot be asked over SSH: ${unreachable ?? "no answer"}`,
      expected: "every server of the ensemble reachable",
      fix: "Check its connection and the host itself.",
    }));
}

function formatMode({ server, seen }: ServerFacts): string {
  const answer = seen?.answer;
  return `${server.name} ${answer?.kind === "serving" ? answer.mode : (answer?.kind ?? "unreachable")}`;
}

export interface Donor {
  /** The server whose files are copied: the leader, or the most advanced server if there is no leader. */
  readonly donor: string;
  /** For the reviewer: `leader`, `last zxid 0x200000007`. */
  readonly donorIs: string;
  /** Whether it was chosen because it leads. */
  readonly donorLeads: boolean;
}
