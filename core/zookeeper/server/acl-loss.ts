/**
 * Keeps an optional restart from damaging a server's ACLs (ZOOKEEPER-3306, 4689 and 4846).
 *
 * A snapshot begins with a table of the ACLs in use, and the znodes follow while clients keep writing. A znode that gets
 * a new ACL in between refers to an entry that the table lacks. A server that loads such a snapshot serves that znode
 * with an error, or with the ACL of another znode. A restarted server loads its own newest snapshot, and may then receive
 * another one from its leader. There are three checks:
 *
 * 1. The restart is refused if clients keep introducing new ACLs, because a snapshot that the leader sends could be damaged.
 * 2. It is refused if the server's own newest snapshot is damaged, or if its files cannot be checked.
 * 3. After the restart, there is a warning if a client has introduced a new ACL in the meantime.
 *
 * The checks replay the server's recent transaction logs (`acl-history.ts`). A znode in the snapshot is _unchanged_ if those logs
 * do not create it, delete it or set its ACL. Such a znode has kept its ACL in the table all along. So an ACL is _new_ if the logs
 * set it and no unchanged znode has it. A transaction _introduces_ a new ACL if no other znode has that ACL at the time.
 */
import { getErrorText } from "../../engine/errors";
import { BrokenFileError } from "../protocol/files/broken-file";
import { findHighestZxid, isLeader } from "../protocol/srvr";
import { AclHistory, type AclIntroduction } from "./acl-history";
import type { Server } from "./ensemble";

/**
 * Clients that have introduced this many new ACLs within {@link RECENT_MINUTES} are expected to go on during a restart. An
 * application that has just been set up introduces a few, but only once.
 */
const MIN_RECURRING_ACLS = 5;
const RECENT_MINUTES = 10;
/** The logs are read from this many transactions before the newest snapshot, which may be only a moment old. */
const EARLIER_TXNS = 10_000n;
/** Limits the memory to about 150 MB. With the default `snapCount`, the logs since a snapshot change fewer znodes. */
const MAX_CHANGED_ZNODES = 500_000;

interface RestartOptions {
  /** Whether no transaction reaches the ensemble during the restart, so that only the server's own snapshot matters. */
  readonly isPaused?: boolean;
  readonly warn: (warning: string) => void;
}

export type RestartOutcome =
  | { readonly restarted: true }
  /** The reason also says when a restart will be possible. */
  | { readonly restarted: false; readonly reason: string };

/** Runs `restart` unless it could damage the server's ACLs. */
export async function restartUnlessAclsAtRisk(
  server: Server,
  restart: () => Promise<void>,
  { isPaused = false, warn }: RestartOptions,
): Promise<RestartOutcome> {
  // Check 3 needs to know where the transactions begin that checks 1 and 2 may not have seen.
  const zxidBeforeChecks = await readCurrentZxid(server);
  const { newAcls, fileRisk } = await readAclFindings(server);

  const clientRisk = isPaused ? undefined : await describeRecurringAcls(server, newAcls);
  if (clientRisk) return { restarted: false, reason: clientRisk };
  if (fileRisk) return { restarted: false, reason: fileRisk };

  await restart();
  if (!isPaused) await warnOfAclsSince(server, zxidBeforeChecks, warn);
  return { restarted: true };
}

/** Returns 0 if the server does not serve. */
async function readCurrentZxid({ name, ensemble }: Server): Promise<bigint> {
  const statuses = await ensemble.selectServers([name]).status();
  return findHighestZxid(statuses) ?? 0n;
}

interface AclFindings {
  /** The transactions that have introduced a new ACL, oldest first. */
  readonly newAcls: readonly AclIntroduction[];
  /** Says that the server's snapshot is damaged, or that its files could not be checked. Absent if they are sound. */
  readonly fileRisk?: string;
}

async function readAclFindings(server: Server): Promise<AclFindings> {
  try {
    const history = await AclHistory.read(server, EARLIER_TXNS, MAX_CHANGED_ZNODES);
    if (history) return await compareLogsWithSnapshot(server, history);
    return toUncheckedFindings(server, "its transaction logs are corrupt, or too long to be checked");
  } catch (error) {
    if (!(error instanceof BrokenFileError)) throw error;
    return toUncheckedFindings(server, getErrorText(error));
  }
}

function toUncheckedFindings({ name }: Server, reason: string): AclFindings {
  return {
    newAcls: [],
    fileRisk: `it is unknown whether ${name} would load its ACLs correctly, until it has written its next snapshot: ${reason}`,
  };
}

/**
 * Scans the snapshot once for two things: which of the ACLs in the logs are new, and whether the table lacks some znode's ACL.
 *
 * The scan ends as soon as every ACL in the logs has been seen on an unchanged znode, which is usually early. That cannot hide
 * damage: no ACL is new then, and only a new ACL can be missing from the table.
 */
async function compareLogsWithSnapshot(server: Server, history: AclHistory): Promise<AclFindings> {
  const possiblyNewAcls = new Set(history.introductions.map(({ acl }) => acl));
  let damagedPath: string | undefined;
  await history.scanSnapshot({
    onUnchanged: (_znode, acl) => possiblyNewAcls.delete(acl),
    onMissingAcl: (znode) => (damagedPath ??= znode.path),
    isDone: () => possiblyNewAcls.size === 0,
  });
  const newAcls = history.introductions.filter(({ acl }) => possiblyNewAcls.has(acl));
  if (damagedPath === undefined) return { newAcls };
  return {
    newAcls,
    fileRisk:
      `${history.snapshot} on ${server.name} lacks the ACL of ${JSON.stringify(damagedPath)}, so a restart could give ` +
      "znodes wrong ACLs (ZOOKEEPER-4846). That lasts until the server writes its next snapshot, within snapCount transactions",
  };
}

/** Explains that clients keep introducing new ACLs, by the host's clock. Returns undefined if they do not. */
async function describeRecurringAcls(
  { host }: Server,
  newAcls: readonly AclIntroduction[],
): Promise<string | undefined> {
  if (newAcls.length < MIN_RECURRING_ACLS) return undefined;
  const nowMs = Number((await host.run(["date", "+%s"], { onlyReads: true })).stdout) * 1000;
  const recent = newAcls.filter(({ timeMs }) => nowMs - timeMs < RECENT_MINUTES * 60_000);
  if (recent.length < MIN_RECURRING_ACLS) return undefined;
  return (
    `clients keep introducing ACLs, such as that of ${JSON.stringify(recent.at(-1)?.path)}, and a server that restarts ` +
    `meanwhile can give znodes wrong ACLs (ZOOKEEPER-4846). That lasts until they have paused for ${RECENT_MINUTES} minutes`
  );
}

/**
 * Warns if a client has introduced a new ACL after `zxid`. Reads the leader's logs, because a server that has synced by snapshot
 * has no log of what it missed.
 */
async function warnOfAclsSince(
  { name, ensemble }: Server,
  zxid: bigint,
  warn: RestartOptions["warn"],
): Promise<void> {
  const statuses = await ensemble.status();
  const leader = statuses.find(isLeader);
  const { newAcls } = await readAclFindings(leader?.server ?? ensemble.server(name));
  const path = newAcls.find((use) => use.zxid > zxid)?.path;
  if (path === undefined) return;
  warn(
    `${JSON.stringify(path)} got a new ACL while ${name} restarted, which that server may have loaded wrongly ` +
      `(ZOOKEEPER-4846). If getAcl differs between the servers, stop ${name}, move its snapshots and logs away, and start it`,
  );
}
