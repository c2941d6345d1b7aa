/**
 * The behaviour of the fake ZooKeeper servers. Each has its own files, and loses what it has not logged when it is
 * killed. Elections and syncing take no time.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { parseFileName } from "../../../core/zookeeper/protocol/files/file-name";
import { OpCode } from "../../../core/zookeeper/protocol/files/txn-types";
import type { Cluster, ServerMachine, ServerProcess } from "./cluster";
import {
  getLeader,
  getMembers,
  isDisabled,
  isQuorum,
  isServing,
  isVoter,
  LAYOUTS,
  SERVER_LOG,
  SIDES,
} from "./cluster";
import type { Request, Tree, Txn } from "./data-files";
import {
  appendToLog,
  applyTxn,
  createTxn,
  decodeLog,
  decodeSnapshot,
  EMPTY_LOG,
  EMPTY_TREE,
  encodeSnapshot,
  computeNodeCountAndDigest,
} from "./data-files";
import type { Disk } from "./disk";
import { canJoin, canSplit, findElectorate, isMajorityFor } from "./member-lists";

interface DataDirectories {
  readonly dataDir: string;
  readonly dataLogDir: string;
}

/** Loads the newest snapshot and replays the logs after it (`FileTxnSnapLog.restore`). */
export function loadData(disk: Disk, { dataDir, dataLogDir }: DataDirectories): ServerProcess {
  const snapshot = listDataFiles(disk, dataDir, "snapshot").at(-1);
  let tree = snapshot ? decodeSnapshot(snapshot.content, snapshot.zxid) : EMPTY_TREE;
  const historyBase = tree.zxid;
  const history: Txn[] = [];
  for (const txn of listDataFiles(disk, dataLogDir, "log").flatMap(({ content }) => decodeLog(content))) {
    if (txn.zxid <= tree.zxid) continue;
    tree = applyTxn(tree, txn);
    history.push(txn);
  }
  return { tree, history, historyBase, unlogged: [] };
}

export function writeSnapshot(disk: Disk, dataDir: string, tree: Tree): void {
  disk.write(`${dataDir}/version-2/snapshot.${tree.zxid.toString(16)}`, encodeSnapshot(tree));
}

/** Does nothing if the server is already running or would exit at once. Call {@link electLeaders} afterwards. */
export function startServer(server: ServerMachine): void {
  if (server.process || server.outage === "powered off" || isDisabled(server)) return;
  const { disk, side } = server;
  server.process = loadData(disk, LAYOUTS[side]);
  const { tree } = server.process;
  if (listDataFiles(disk, LAYOUTS[side].dataDir, "snapshot").length === 0)
    writeSnapshot(disk, LAYOUTS[side].dataDir, tree);
  if (side === "source") return;
  const loaded = `highest zxid is 0x${tree.zxid.toString(16)}, digest is ${computeNodeCountAndDigest(tree).digest}`;
  disk.write(SERVER_LOG, `${String(disk.read(SERVER_LOG) ?? "")}Snapshot loaded in 1 ms, ${loaded}\n`);
}

/** Elects a leader where a quorum runs without one, and syncs the servers that have joined. */
export function electLeaders(cluster: Cluster): void {
  for (const side of SIDES) {
    const running = getMembers(cluster, side).filter(({ process }) => process);
    if (running.some(({ launch }) => launch)) {
      if (!cluster.isElectionHeld) electByMemberLists(cluster, side, running);
      continue;
    }
    let leader = getLeader(cluster, side);
    // A freeze is shorter than syncLimit, so frozen servers cause no election. They do not vote in one either.
    const active = running.filter(({ process }) => !process?.isFrozen);
    if (!isQuorum(running) || leader?.process?.epoch === undefined) {
      for (const server of running) server.process = { ...server.process!, epoch: undefined };
      leader = isQuorum(active) ? electLeader(active.filter(isVoter)) : undefined;
      cluster.leaders[side] = leader?.name;
    }
    const leading = leader && isServing(leader) ? leader.process! : undefined;
    for (const server of leading ? active : [])
      if (!isServing(server) || server.process!.tree.zxid < leading!.tree.zxid)
        syncWithLeader(server, leading!);
  }
  for (const notify of cluster.watchers) notify();
}

function electByMemberLists(cluster: Cluster, side: ActiveSide, running: readonly ServerMachine[]): void {
  let leader = getLeader(cluster, side);
  if (!leader || !isServing(leader) || !isMajorityFor(leader, running.filter(isServing))) {
    for (const server of running) server.process = { ...server.process!, epoch: undefined };
    const ranked = running.toSorted(
      (a, b) => Number(getVoteRank(b) - getVoteRank(a)) || b.launch!.id - a.launch!.id,
    );
    const [winner, ...followers] = findElectorate(ranked);
    leader = winner && electLeader([winner]);
    cluster.leaders[side] = leader?.name;
    for (const server of followers) syncWithLeader(server, leader!.process!);
  }
  for (const server of running)
    if (leader && !isServing(server) && canJoin(server, leader, running.filter(isServing)))
      syncWithLeader(server, leader.process!);
  if (!leader) cluster.violations.add("the quorum was lost");
  if (canSplit(running)) cluster.violations.add("a partition could give two leaders");
}

/**
 * Proposes a transaction to the serving members of an ensemble.
 * @param options.isAcknowledged whether a client is told that its write has succeeded
 * @returns undefined if no quorum can log it
 */
export function commitTxn(
  cluster: Cluster,
  side: ActiveSide,
  request: Request,
  { isAcknowledged = false } = {},
): Txn | undefined {
  const leader = getLeader(cluster, side);
  const members = getMembers(cluster, side).filter(isServing);
  if (!leader || !isServing(leader) || !isQuorum(members.filter(({ isDiskStalled }) => !isDiskStalled)))
    return undefined;
  const txn = createTxn(request, getReportedZxid(leader.process!) + 1n);
  for (const member of members) applyAndLogTxn(member, txn, isAcknowledged);
  for (const notify of cluster.watchers) notify();
  return txn;
}

export function createErrorTxnRequest(
  { session, cxid }: Pick<Request, "session" | "cxid">,
  code: Buffer,
): Request {
  return { session, cxid, type: OpCode.error, body: code };
}

/** Returns the zxid that `srvr` reports, which jumps to a new epoch before that epoch has any transaction. */
export function getReportedZxid({ tree, epoch = 0n }: ServerProcess): bigint {
  return tree.zxid > epoch << 32n ? tree.zxid : epoch << 32n;
}

/** Appends the transactions that a stalled disk has held back. */
export function flushLog(server: ServerMachine, hasAcknowledged = false): void {
  const { disk, side, process } = server;
  const [first] = process?.unlogged ?? [];
  if (!process || !first || server.isDiskStalled || process.isFrozen) return;
  const openLog = process.openLog ?? `${LAYOUTS[side].dataLogDir}/version-2/log.${first.zxid.toString(16)}`;
  const content = process.unlogged.reduce(appendToLog, disk.read(openLog) ?? EMPTY_LOG);
  disk.updateOpenLog(openLog, { content, hasAcknowledged });
  server.process = { ...process, openLog, unlogged: [] };
}

function applyAndLogTxn(server: ServerMachine, txn: Txn, isAcknowledged: boolean): void {
  const process = server.process!;
  server.process = {
    ...process,
    tree: applyTxn(process.tree, txn),
    history: [...process.history, txn],
    unlogged: [...process.unlogged, txn],
  };
  flushLog(server, isAcknowledged);
}

/**
 * Elects the server with the highest epoch, then the highest zxid, then the highest id
 * (`FastLeaderElection.totalOrderPredicate`).
 */
function electLeader(running: readonly ServerMachine[]): ServerMachine {
  const leader = running.reduce((best, server) => (getVoteRank(server) >= getVoteRank(best) ? server : best));
  beginEpoch(leader, readEpoch(leader) + 1n);
  return leader;
}

function getVoteRank(server: ServerMachine): bigint {
  return (readEpoch(server) << 64n) + server.process!.tree.zxid;
}

/** Sends the missing transactions if the leader still has them, and otherwise its whole tree (`LearnerHandler`). */
function syncWithLeader(server: ServerMachine, leader: ServerProcess): void {
  const { zxid, counter } = server.process!.tree;
  // Send a full snapshot to a server that lacks `/counter`: that znode is part of the initial snapshot, so no
  // transaction creates it.
  const lacksCounter = counter === undefined && leader.tree.counter !== undefined;
  if (!lacksCounter && (zxid === leader.historyBase || leader.history.some((txn) => txn.zxid === zxid))) {
    for (const txn of leader.history) if (txn.zxid > zxid) applyAndLogTxn(server, txn, false);
  } else {
    const { tree } = leader;
    writeSnapshot(server.disk, LAYOUTS[server.side].dataDir, tree);
    server.process = { tree, history: [], historyBase: tree.zxid, unlogged: [] };
  }
  beginEpoch(server, leader.epoch!);
}

function readEpoch({ disk, side, process }: ServerMachine): bigint {
  const stored = disk.read(`${LAYOUTS[side].dataDir}/version-2/currentEpoch`);
  return stored ? BigInt(String(stored)) : process!.tree.zxid >> 32n;
}

function beginEpoch(server: ServerMachine, epoch: bigint): void {
  server.disk.write(`${LAYOUTS[server.side].dataDir}/version-2/currentEpoch`, String(epoch));
  server.process = { ...server.process!, epoch };
}

/** Lists the snapshots or logs in `version-2` with their zxid and content, oldest first. */
function listDataFiles(disk: Disk, directory: string, kind: "snapshot" | "log") {
  return disk
    .list(`${directory}/version-2`)
    .flatMap((name) => {
      const parsed = parseFileName(name);
      return parsed?.kind === kind
        ? { zxid: parsed.zxid, content: disk.read(`${directory}/version-2/${name}`)! }
        : [];
    })
    .sort((a, b) => (a.zxid < b.zxid ? -1 : 1));
}
