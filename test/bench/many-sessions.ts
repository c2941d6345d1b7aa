/**
 * The part of `npm run bench -- live` that looks for a rare long wait: many sessions write through many moves, and the longest
 * wait of each move is compared with the pause that the move has reported.
 */
import { randomInt } from "node:crypto";
import { ensureEnsemble } from "../../core/operations/ensemble/ensure";
import { moveData } from "../../core/operations/migration/move";
import { commit } from "../../core/zookeeper/steps/cutover/commit";
import { filterByRole, type HostSpec } from "../lab/layout";
import { parseMigration } from "../unit/inputs";
import { startClient } from "./clients";
import { withLiveLab } from "./live-lab";
import { printVerdict } from "./measurements";

const ZNODES = 2_000;
const MAX_EXCESS_MS = 1_000;

/** Prints a line for each move, and the verdict. @returns whether no session has waited much longer than reported */
export function benchManySessions({
  sessions,
  moves,
}: {
  readonly sessions: number;
  readonly moves: number;
}): Promise<boolean> {
  return withLiveLab(ZNODES, async (lab, written) => {
    const args = parseMigration({ ...written, acceptForeignClients: false });
    const caller = { log: () => undefined };
    await ensureEnsemble(args.target, caller);
    const [old, fresh] = [lab.oldEnsemble, filterByRole(lab.specs, "new-zookeeper")];
    const excesses: number[] = [];
    for (let move = 1; move <= moves; move++) {
      const to = move % 2 === 1 ? "target" : "source";
      // The new addresses work from the first migration on, and a session's first connection must succeed.
      const chooseServers = (kind: number) => {
        if (kind === 0) return rotate(old);
        if (move === 1) return [...rotate(old), ...rotate(fresh)];
        return rotate(kind === 1 ? fresh : [...old, ...fresh]);
      };
      const end = await startClient("crowd", {
        sessions: Array.from({ length: sessions }, (_, index) => chooseServers(index % 3)),
      });
      const { history } = await moveData(args, to, caller).catch(async (error: unknown) => {
        await end();
        throw error;
      });
      const { longestGapMs, resumedAt, slowestCall } = await end();
      const pause = commit.findResult(history.findLastMoveTo(to))?.clientPause;
      if (!pause) throw new Error("the move has not reported its pause");
      const pausedMs = Date.parse(pause.to) - Date.parse(pause.from);
      const offsetMs = resumedAt - Date.parse(pause.to);
      excesses.push(longestGapMs - pausedMs);
      console.log(
        `move ${move}, to the ${to}: paused ${pausedMs} ms; longest wait ${longestGapMs} ms, until ${Math.abs(offsetMs)} ms ` +
          `${offsetMs < 0 ? "before" : "after"} the pause ended; slowest call: ${slowestCall}`,
      );
    }
    const worst = Math.max(...excesses);
    const expected = `at most ${MAX_EXCESS_MS} ms; move ${excesses.indexOf(worst) + 1} of ${moves}, ${sessions} sessions`;
    return printVerdict("wait beyond pause", `${worst} ms`, worst <= MAX_EXCESS_MS, expected);
  });
}

/** Starts the list at a random server, as ZooKeeper's own clients do. */
function rotate(servers: readonly HostSpec[]): HostSpec[] {
  const first = randomInt(servers.length);
  return [...servers.slice(first), ...servers.slice(0, first)];
}
