/** A minimal consumer driver, with arguments, steps and a plan. Its steps do nothing. */
import { z } from "zod";
import { hostsSchema } from "../../../core/arguments/hosts";
import { createConsumerStepDefiner } from "../../../core/consumers/define-step";
import type { ConsumerAndEnsembles, ConsumerDriver } from "../../../core/consumers/driver";
import type { Phase, Stage } from "../../../core/engine/step";
import { createAlwaysApplyObserver } from "../../../core/zookeeper/steps/definition/define-step";

const schema = z.strictObject({ kind: z.literal("toy"), name: z.string(), players: hostsSchema });
type ToyArgs = z.output<typeof schema>;

export const play = createConsumerStepDefiner(schema)({
  kind: "toy.play",
  role: "prepare",
  params: z.object({ game: z.string(), back: z.string().optional() }),
  describe: ({ params }) => ({ action: params.game, undo: params.back }),
  observe: createAlwaysApplyObserver("played", "not played yet"),
  apply: async () => undefined,
});

/** @param game the step's description and id */
export function buildToyStage(
  move: ConsumerAndEnsembles<ToyArgs>,
  phase: Phase,
  [game, back]: readonly [string, string?],
): Stage {
  return { phase, steps: [play.step(move, { id: game, host: "toy1", params: { game, back } })] };
}

export const toy = {
  schema,
  steps: [play],
  configFiles: async () => [],
  observe: async () => ({}),
  check: () => [],
  selectOwn: (programs) => programs,
  planPreflight: (move) => [buildToyStage(move, "prepare", ["try toy"])],
  planFence: (move) => [buildToyStage(move, "fence", ["stop toy"])],
  planRepoint: (move) => [
    buildToyStage(move, "repoint", ["edit toy"]),
    buildToyStage(move, "release", ["resume toy"]),
  ],
  hasPossibleWrites: async (_context): Promise<boolean> => false,
} satisfies ConsumerDriver<ToyArgs, object>;
