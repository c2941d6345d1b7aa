/**
 * Makes sure that the server whose files are copied still leads, right before its ensemble is stopped.
 *
 * Only the leader has everything that is acknowledged up to the last moment, so it is stopped last. Another server may
 * take the lead while a move is prepared, or while its run is interrupted. If no server can lead any more, nothing is
 * acknowledged either. That is the case when a run starts over after it has stopped them.
 */
import { Refusal } from "../../engine/errors";
import type { Observation, Step } from "../../engine/step";
import { waitFor } from "../../engine/wait";
import type { Work } from "../define-step";
import { defineStep } from "../define-step";
import type { Answered } from "../ask";
import { askEach, askPatiently, isLead, isLed, runs, formatEach } from "../ask";
import { stopId } from "../service/stop";
import { votersOf, type Ensemble } from "../side";
import type { MoveArgs, MoveFacts } from "./move";

interface Args extends Ensemble {
  /** Number of voters in the ensemble, including those that cannot be reached. */
  readonly of: number;
}

export function stillLeadsStep({ origin }: MoveArgs, { from, reachableOrigin }: MoveFacts): Step {
  return stillLeads.step({
    id: `${from.name} still leads`,
    host: from.name,
    args: { clientPort: origin.clientPort, servers: reachableOrigin, of: votersOf(origin).servers.length },
    says: "make sure that it still leads",
    holdsUntil: stopId(from),
  });
}

/** Long enough for an election or a busy server, but not longer, because the writers are waiting. */
const PATIENCE_MS = 10_000;

export const stillLeads = defineStep<Args>({
  kind: "zk.leads",
  async observe(work) {
    const { held, found } = await leadOf(work);
    return { done: held, found };
  },
  async apply(work) {
    const { held, found } = await waitFor(() => leadOf(work), { timeoutMs: PATIENCE_MS });
    if (held) return;
    const { name } = work.host;
    throw new Refusal([
      {
        where: name,
        found,
        expected: `${name} in the lead, as when the move was planned: its files are taken, and it is stopped last`,
        fix: "Run the same command again: it plans the move from the server that leads then.",
      },
    ]);
  },
});

/** `done` once the leader is known, so not during an election. `held` if this server leads, or no server can. */
async function leadOf({ step, world, args }: Work<Args>): Promise<Observation & { readonly held: boolean }> {
  const answers = await askEach(world, votersOf(args), askPatiently);
  const isMost = (some: readonly Answered[]) => some.length > args.of / 2;
  const leads = ({ answer }: Answered) => answer?.kind === "serving" && isLead(answer.mode);
  const serving = answers.filter(isLed);
  const moved = serving.some((one) => leads(one) !== (one.name === step.host));
  // A leader that has just lost its followers still answers as leader. Without a quorum it does not count.
  const leadsMost = serving.some(leads) && isMost(serving);
  const held = !moved && (leadsMost || !isMost(answers.filter(runs)));
  return { done: moved || held, held, found: formatEach(answers) };
}
