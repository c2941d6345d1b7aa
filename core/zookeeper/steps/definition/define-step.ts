/**
 * What the author of a step imports. `service/start.ts` is a short example of a step.
 *
 * The author describes a kind of step (`StepDefinition` in `step-types.ts`), and passes that description to one of the three
 * functions below. The function returns what planners and the engine need: `step()`, which creates such a step for a plan,
 * the `handler` that runs it, and typed readers of its result.
 *
 * The three functions differ in the _subject_, which is what the step acts on. A plan is stored as JSON, so a step cannot hold
 * the subject itself. Its params hold _keys_ instead, by which the subject is found in the current arguments when the step runs:
 *
 * | function             | subject        | keys                              |
 * | -------------------- | -------------- | --------------------------------- |
 * | `defineServerStep`   | `{ server }`   | `side`, and the step's own `host` |
 * | `defineEnsembleStep` | `{ ensemble }` | `side`                            |
 * | `defineMoveStep`     | `{ from, to }` | `to`, the destination's side      |
 */
import { z } from "zod";
import { getOppositeSide } from "../../../engine/operation";
import type { Ensemble, EnsemblePair, Server } from "../../server/ensemble";
import { sideParam } from "./params";
import { createStepDefiner } from "./step-definer";
import type { DefinedHandler } from "./step-types";

export { createAlwaysApplyObserver, isAboutToApply, NOT_APPLIED_YET } from "./observers";
export { nameParam, sideParam, zxidParam } from "./params";
export { createStepDefiner } from "./step-definer";
export type { DefinedHandler, StepContext, StepContextFor } from "./step-types";

export const defineServerStep = createStepDefiner({
  keySchema: z.object({ side: sideParam }),
  toKeys: ({ server }: { readonly server: Server }) => ({ side: server.ensemble.side }),
  fromKeys: ({ side }, args, host) => ({ server: args.ensemble(side).server(host) }),
  defaultHost: ({ server }) => server.name,
});

export const defineEnsembleStep = createStepDefiner({
  keySchema: z.object({ side: sideParam }),
  toKeys: ({ ensemble }: { readonly ensemble: Ensemble }) => ({ side: ensemble.side }),
  fromKeys: ({ side }, args) => ({ ensemble: args.ensemble(side) }),
  defaultHost: ({ ensemble }) => ensemble.servers[0]?.name,
});

export const defineMoveStep = createStepDefiner({
  keySchema: z.object({ to: sideParam }),
  toKeys: ({ to }: EnsemblePair) => ({ to: to.side }),
  fromKeys: ({ to }, args) => ({ from: args.ensemble(getOppositeSide(to)), to: args.ensemble(to) }),
  defaultHost: ({ to }) => to.servers[0]?.name,
});

/** Builds the table in which the engine looks up a step's handler by the step's `kind`. */
export function indexHandlersByKind(
  kinds: readonly { kind: string; handler: DefinedHandler }[],
): Readonly<Record<string, DefinedHandler>> {
  return Object.fromEntries(kinds.map(({ kind, handler }) => [kind, handler]));
}
