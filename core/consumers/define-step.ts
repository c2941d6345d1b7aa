/**
 * Lets a driver define steps that act on its consumer. A plan is stored as JSON in the journal, so a step holds only the names of
 * its consumer and of the destination. When the step runs, those names are resolved against the current arguments. The general
 * mechanism is in `zookeeper/steps/definition/define-step.ts`.
 */
import { z } from "zod";
import { MigrationError, UnknownHost } from "../engine/errors";
import {
  createStepDefiner,
  nameParam,
  sideParam,
  type StepContext,
} from "../zookeeper/steps/definition/define-step";
import { extractConsumerDeclaration } from "./declared";
import type { ConsumerArgs, ConsumerEndpoints, ConsumerSchema } from "./driver";
import { selectPlainOrTlsEnsembles } from "./secure";

/** What a step is planned for, and what it gets back when it runs. */
export interface Subject<Args> extends ConsumerEndpoints<Args> {
  /**
   * An observed value, such as a path, that appears in the step's description but must not be stored in its params.
   * Available only while planning.
   */
  readonly shown?: string;
}

export type ConsumerStepContext<Args, Params = unknown> = StepContext<Params> & ConsumerEndpoints<Args>;

/**
 * Returns a step definer that adds `consumer` and `to` to each step's params, and resolves them to the consumer's
 * current arguments and both ensembles when the step runs.
 * @example const defineToyStep = createConsumerStepDefiner(toySchema);
 */
export function createConsumerStepDefiner<Args extends ConsumerArgs>(schema: ConsumerSchema<Args>) {
  return createStepDefiner({
    keySchema: z.object({ consumer: nameParam, to: sideParam }),
    // From the subject to the names that the plan stores.
    toKeys: ({ consumer, to }: Subject<Args>) => ({ consumer: consumer.name, to: to.side }),
    // From those names back to the subject.
    fromKeys({ consumer: name, to }, args): Subject<Args> {
      const consumer = args.consumer(name);
      const { value: kind } = schema.shape.kind;
      if (consumer.kind !== kind) {
        const text = `consumers.${name}: its kind is now ${consumer.kind}, but an unfinished run began while it was ${kind}. Set kind: ${kind} again, and run the same command again.`;
        throw new MigrationError("consumer-kind-changed", text);
      }
      const from = args.ensemble(to === "target" ? "source" : "target");
      return {
        consumer: consumer as Args,
        ...selectPlainOrTlsEnsembles(consumer, { from, to: args.ensemble(to) }),
      };
    },
    // Reject hosts that are not the consumer's, so that a forged journal cannot run its commands on an unrelated host.
    checkHost({ consumer }, host) {
      const names = Object.keys(extractConsumerDeclaration(schema, consumer).hosts);
      if (!names.includes(host)) throw new UnknownHost(host, names);
    },
  });
}
