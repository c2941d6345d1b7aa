/** All that a new kind of consumer brings: its arguments, its steps, and when they run. Its steps do nothing. */
import { z } from "zod";
import { hostsSchema } from "../../../core/arguments/hosts";
import type { ConsumerKind, ObservedConsumer } from "../../../core/consumers/driver";
import type { Phase, Stage } from "../../../core/engine/step";
import { defineStep, handlersOf, runsOnce } from "../../../core/zookeeper/define-step";

const schema = z.strictObject({ kind: z.literal("toy"), name: z.string(), players: hostsSchema });

export const play = defineStep<object>({
  kind: "toy.play",
  observe: runsOnce("played", "not played yet"),
  apply: async () => undefined,
});

const one = (phase: Phase, id: string): Stage => ({
  phase,
  steps: [play.step({ id, host: "toy1", args: {}, says: id })],
});

export const toy: ConsumerKind<z.output<typeof schema>> & { readonly schema: typeof schema } = {
  kind: "toy",
  schema,
  hostsOf: ({ players }) => players,
  writersOf: () => [],
  commandsOf: () => ({}),
  secretsOf: () => ({}),
  acceptedBy: () => [],
  observe: async (_world, desired) => toy.offline(desired),
  offline: (desired): ObservedConsumer => ({
    consumer: desired,
    check: () => [],
    mayRecover: true,
    redirection: () => undefined,
    fence: () => ({ check: [], stop: [one("fence", "stop toy")] }),
    preflight: () => [one("prepare", "try toy")],
    repoint: () => [one("repoint", "edit toy"), one("release", "resume toy")],
    repair: () => [],
    edits: () => [],
    diffs: () => ({}),
    files: {},
    found: [],
    impact: () => [],
    excluded: [],
    afterwards: () => toy.offline(desired),
  }),
  worksOn: async () => false,
  beginsAgain: () => false,
  handlers: handlersOf([play]),
};
