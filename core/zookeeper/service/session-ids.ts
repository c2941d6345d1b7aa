/**
 * Makes sure that servers before 3.4.6 give out different session ids, after we have started them together.
 *
 * Their ids count up from the millisecond in which they joined. For dates from 2022 on, that time overflows into the
 * byte that should tell the servers apart (ZOOKEEPER-1622). If two clients get the same id, the leader refuses every
 * write of the first with "Session moved". ClickHouse then refuses inserts and does not recover, although its tables
 * look healthy.
 *
 * A restart gives a follower new ids. We never restart the leader, because then all servers would join together again.
 */
import { lt } from "semver";
import { MigrationError } from "../../engine/errors";
import type { Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import { defineStep, runsOnce, type Work } from "../define-step";
import { askEach, askPatiently, isLead, isLed, runs, formatAnswer, formatEach, type Answered } from "../ask";
import { probeSessionId } from "../probe";
import type { Server, Side } from "../side";
import { servesWithQuorum } from "./quorum";
import { serviceOf, type Service } from "./service";
import { startServer } from "./start-server";
import { stopServer } from "./stop-server";

interface Args extends Service {
  readonly servers: readonly Server[];
  /**
   * Whether the move is live. Then we cannot open a session to see the ids: the relay would take its end for a write by
   * somebody else. So we restart the followers without looking. No writer waits for that.
   */
  readonly follows?: boolean;
}

/** For servers that a plan has started. Empty if their ids cannot be the same. */
export function sessionIdsSteps(side: Side, follows?: boolean): Step[] {
  const says = follows ? "restart the followers one by one, so that their session ids differ" : RESTART;
  return plannedFor(side, follows).map((planned) => sessionIds.step({ ...planned, says }));
}

/** For servers that a plan is about to stop. If it is undone, this runs after they were started again. */
export function sessionIdsOnUndoSteps(side: Side): Step[] {
  const says = `nothing to do now: if ${side.version} is started again, its session ids are checked`;
  return plannedFor(side).map((planned) => sessionIdsOnUndo.step({ ...planned, says, undo: RESTART }));
}

const RESTART = "restart followers that give out the same session ids";

function plannedFor(side: Side, follows?: boolean): { host: string; args: Args }[] {
  const { servers, version } = side;
  const [first, second] = servers;
  if (!first || !second || version === undefined || !lt(version, "3.4.6")) return [];
  return [{ host: first.name, args: { ...serviceOf(side), servers, follows } }];
}

export const sessionIds = defineStep<Args>({
  kind: "zk.sessionIds",
  id: "session ids",
  async observe(work) {
    if (work.args.follows) return runsOnce("restarted", "not restarted yet")(work);
    const names = await toRestart(work);
    return names.length === 0
      ? { done: true, found: "no two serving servers give out the same session ids" }
      : { done: false, found: `another server gives out the same session ids as ${names.join(", ")}` };
  },
  apply: restartFollowers,
});

export const sessionIdsOnUndo = defineStep<Args>({
  kind: "zk.sessionIdsOnUndo",
  id: "session ids on undo",
  observe: async () => ({ done: true, found: "nothing to do" }),
  apply: async () => undefined,
  undo: restartFollowers,
  canSkipUndo: ({ world, args }) => servesWithQuorum(world, args),
});

const JOIN_TIMEOUT_MS = 120_000;

async function restartFollowers(work: Work<Args>): Promise<void> {
  const { world, args } = work;
  for (const name of await toRestart(work)) {
    const host = world.host(name);
    await stopServer(host, args);
    await startServer(host, args);
    const observe = async () => {
      const answer = await askPatiently({ host, port: args.clientPort });
      return { done: isLed({ answer }), found: formatAnswer(answer) };
    };
    const { done, found } = await waitFor(observe, { timeoutMs: JOIN_TIMEOUT_MS });
    if (!done)
      throw new MigrationError(
        `${name}: ${found} ${JOIN_TIMEOUT_MS / 1000} s after its restart. Check its log.`,
      );
  }
}

/** The lower bits of a session id count the sessions (`SessionTrackerImpl.initializeNextSession`). */
const COUNTER_BITS = 16n;

/** Of two followers with the same ids, both are restarted. Either may already have a client that cannot write. */
async function toRestart(work: Work<Args>): Promise<string[]> {
  const { world, args } = work;
  const serving = await findServing(work);
  const followers = serving.filter((one) => !leads(one)).map(({ name }) => name);
  // A single follower has no other to join with, and its leader needs it for the quorum.
  if (args.follows) return followers.length > 1 ? followers : [];
  const joinedAt = new Map<string, bigint>();
  for (const { name } of serving) {
    const id = await probeSessionId({ host: world.host(name), port: args.clientPort });
    joinedAt.set(name, id >> COUNTER_BITS);
  }
  const all = [...joinedAt.values()];
  return followers.filter((name) => all.filter((at) => at === joinedAt.get(name)).length > 1);
}

/** The time that a follower needs to sync once there is a leader. Writers may be waiting, so it is short. */
const SYNCS_WITHIN_MS = 10_000;

/** Waits for servers that run but do not serve yet. A server that is down gets new ids when it comes back. */
async function findServing({ world, args, say }: Work<Args>): Promise<Answered[]> {
  const observe = async () => {
    const answers = await askEach(world, args, askPatiently);
    return { done: answers.filter(runs).every(isLed), found: formatEach(answers), answers };
  };
  const { answers } = await waitFor(observe, { timeoutMs: SYNCS_WITHIN_MS });
  const others = answers.filter((one) => !isLed(one));
  if (others.length > 0)
    say(`${formatEach(others)}: session ids not checked there. Start or restart ZooKeeper there.`);
  return answers.filter(isLed);
}

function leads({ answer }: Answered): boolean {
  return answer?.kind === "serving" && isLead(answer.mode);
}
