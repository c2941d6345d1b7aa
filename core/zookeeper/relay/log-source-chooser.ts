/**
 * Decides which server's log `ensemble-log-reader.ts` reads next, and how far that log is committed.
 *
 * Normally that is the leader's log, up to the zxid that the leader reports in `srvr`. But a log can have a *gap*: it lacks
 * the next transaction or is damaged there. The reader then calls `markGap`, and another server stands in for the leader.
 * Once reading has got further, the reader calls `forgetGaps`, and returns to the leader.
 */
import { isLeaderMode } from "../protocol/srvr";
import { askStatus, type Server } from "../server/ensemble";
import { LeaderBehindError } from "./observer";

/**
 * How long the leader's `srvr` zxid may stay behind what was read from its log before that is an error. A short delay
 * is normal, because a leader logs a transaction before committing it.
 */
const LEADER_BEHIND_TIMEOUT_MS = 10_000;

export interface LogSource {
  readonly server: Server;
  /** The server's log is committed up to this zxid. */
  readonly zxid: bigint;
}

interface ServingServer extends LogSource {
  readonly leads: boolean;
}

/** What the servers have answered to `srvr`. */
export interface ServerPoll {
  readonly leader: LogSource;
  /** Those of the asked servers that serve, including the leader. */
  readonly serving: readonly LogSource[];
}

export class LogSourceChooser {
  /** For each server whose log has a gap, the error that describes it. */
  private readonly gapsByServer = new Map<Server, Error>();
  /** Since when the leader has reported a lower zxid than was read, on the clock of `performance.now()`. */
  private leaderBehindSince: number | undefined;

  constructor(private readonly servers: readonly Server[]) {}

  /**
   * Asks who leads, and how far it has committed.
   * @param current the server whose log is being read, if any
   * @param lastRead the last transaction that was read
   * @returns undefined while there is no leader that has committed `lastRead`
   * @throws LeaderBehindError if the leader has stayed behind `lastRead` for too long
   */
  async pollServers(current: Server | undefined, lastRead: bigint): Promise<ServerPoll | undefined> {
    const serving = await this.queryCandidates(current);
    // A partitioned leader still reports itself as leader for a while. The current leader has the higher zxid.
    const [leader] = serving.filter(({ leads }) => leads).sort((a, b) => (a.zxid > b.zxid ? -1 : 1));
    if (!leader) return undefined;
    if (leader.zxid < lastRead) {
      this.leaderBehindSince ??= performance.now();
      const isOverdue = performance.now() > this.leaderBehindSince + LEADER_BEHIND_TIMEOUT_MS;
      if (isOverdue) throw new LeaderBehindError(leader.server.name, lastRead, leader.zxid);
      return undefined;
    }
    this.leaderBehindSince = undefined;
    return { leader, serving };
  }

  /**
   * Returns the leader, or if its log has a gap, any server without a gap that has transactions after `lastRead`.
   * @throws the error that describes the leader's gap, if there is no such server
   */
  chooseSource({ leader, serving }: ServerPoll, lastRead: bigint): LogSource {
    const leaderGap = this.gapsByServer.get(leader.server);
    if (!leaderGap) return leader;
    const substitute = serving.find(({ server, zxid }) => !this.gapsByServer.has(server) && zxid > lastRead);
    if (!substitute) throw leaderGap;
    return substitute;
  }

  markGap(server: Server, error: Error): void {
    this.gapsByServer.set(server, error);
  }

  forgetGaps(): void {
    this.gapsByServer.clear();
  }

  /** Asks only the server that is being read, as long as it leads and no log has a gap. Otherwise asks all servers. */
  private async queryCandidates(current: Server | undefined): Promise<ServingServer[]> {
    if (current && this.gapsByServer.size === 0) {
      const [answer] = await queryServingServers([current]);
      if (answer?.leads) return [answer];
    }
    return queryServingServers(this.servers);
  }
}

async function queryServingServers(servers: readonly Server[]): Promise<ServingServer[]> {
  const statuses = await Promise.all(servers.map((server) => askStatus(server, { quick: true })));
  const serving: ServingServer[] = [];
  for (const { server, answer } of statuses) {
    if (answer?.kind === "serving" && answer.mode !== "read-only")
      serving.push({ server, zxid: answer.zxid, leads: isLeaderMode(answer.mode) });
  }
  return serving;
}
