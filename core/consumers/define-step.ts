/** Defines the kinds of steps of one kind of consumer. See `definition/define-step.ts`. */
import { z } from "zod";
import { MigrationError, UnknownHost } from "../engine/errors";
import {
  nameParam,
  sideParam,
  stepDefiner,
  type StepContext,
} from "../zookeeper/steps/definition/define-step";
import { readDeclared } from "./declared";
import type { Between, ConsumerArgs, ConsumerSchema } from "./driver";
import { dialledBy } from "./secure";

export interface Subject<Args> extends Between<Args> {
  /** Something found on the hosts that params cannot hold, such as a path. Only a new plan has it, for its texts. */
  readonly shown?: string;
}

/** What a consumer's step works with. */
export type ConsumerStepContext<Args, Params = unknown> = StepContext<Params> & Between<Args>;

/**
 * The steps' params get `consumer` and `to`, and their context has that consumer's current arguments and both ensembles.
 * @example const defineToyStep = consumerStepDefiner(toySchema);
 */
export function consumerStepDefiner<Args extends ConsumerArgs>(schema: ConsumerSchema<Args>) {
  return stepDefiner({
    names: z.object({ consumer: nameParam, to: sideParam }),
    name: ({ consumer, to }: Subject<Args>) => ({ consumer: consumer.name, to: to.side }),
    find({ consumer: name, to }, args): Subject<Args> {
      const consumer = args.consumer(name);
      const { value: kind } = schema.shape.kind;
      if (consumer.kind !== kind) {
        const text = `consumers.${name}: found the kind ${consumer.kind}; expected ${kind}, as in the journal. Set it back.`;
        throw new MigrationError("consumer-kind-changed", text);
      }
      const from = args.ensemble(to === "target" ? "source" : "target");
      return { consumer: consumer as Args, ...dialledBy(consumer, { from, to: args.ensemble(to) }) };
    },
    // A journal must not have a consumer's command run on any other host.
    checkHost({ consumer }, host) {
      const names = Object.keys(readDeclared(schema, consumer).hosts);
      if (!names.includes(host)) throw new UnknownHost(host, names);
    },
  });
}
