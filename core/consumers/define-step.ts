/**
 * Lets a driver define the steps that act on its consumer:
 *
 *     const defineToyStep = createConsumerStepDefiner(toySchema);     // once for each kind of consumer
 *     const restartToy = defineToyStep({                              // once for each kind of step
 *       kind: "toy.restart",
 *       role: "restart",
 *       describe: ({ consumer }) => ({ action: `restart ${consumer.name}` }),
 *       observe: ({ host, to }) => …,
 *       apply: ({ host, consumer }) => …,
 *     });
 *     restartToy.step({ consumer, from, to }, { id: "restart app1", host: "app1", params: {} });   // in a planner
 *
 * The first argument of `step` is the step's *subject*. A plan is stored as JSON in the journal, which is not trusted, so only
 * the consumer's name and the destination's side are stored, in the step's params. When the step runs, its subject is looked up
 * again in the current arguments, and passed to `observe` and `apply`.
 */
import { z } from "zod";
import { MigrationError, UnknownHost } from "../engine/errors";
import { getOppositeSide } from "../engine/operation";
import {
  createStepDefiner,
  nameParam,
  sideParam,
  type StepContext,
} from "../zookeeper/steps/definition/define-step";
import type { Arguments } from "../zookeeper/steps/definition/runtime";
import { extractConsumerDeclaration } from "./declared";
import type { ConsumerAndEnsembles, ConsumerArgs, ConsumerSchema } from "./driver";
import { selectPlainOrTlsEnsembles } from "./secure";

/** A consumer with its arguments (`Args`), the ensemble that it leaves (`from`), and its destination (`to`). */
export interface Subject<Args> extends ConsumerAndEnsembles<Args> {
  /**
   * An observed value, such as a path, that a planner passes to the step's `describe`. It is not stored in the params, because
   * the journal is not trusted with paths, and so it is absent when the step runs.
   */
  readonly descriptionDetail?: string;
}

/** What `observe` and `apply` of a consumer's step get. */
export type ConsumerStepContext<Args, Params = unknown> = StepContext<Params> & ConsumerAndEnsembles<Args>;

/** A subject as it is stored in a step's params, such as `{ consumer: "ck", to: "target" }`. */
const storedSubjectSchema = z.object({ consumer: nameParam, to: sideParam });
type StoredSubject = z.output<typeof storedSubjectSchema>;

/** @param schema the schema of the arguments of one kind of consumer */
export function createConsumerStepDefiner<Args extends ConsumerArgs>(schema: ConsumerSchema<Args>) {
  return createStepDefiner({
    keySchema: storedSubjectSchema,
    toKeys: (subject: Subject<Args>) => toStoredSubject(subject),
    fromKeys: (stored, migration): Subject<Args> => lookUpSubject(schema, stored, migration),
    checkHost: ({ consumer }, host) => requireOwnHost(schema, consumer, host),
  });
}

function toStoredSubject({ consumer, to }: Subject<ConsumerArgs>): StoredSubject {
  return { consumer: consumer.name, to: to.side };
}

/** @param migration finds a consumer or an ensemble in the migration's current arguments */
function lookUpSubject<Args extends ConsumerArgs>(
  schema: ConsumerSchema<Args>,
  { consumer: consumerName, to: toSide }: StoredSubject,
  migration: Arguments,
): Subject<Args> {
  const consumer = migration.consumer(consumerName);
  requireSameKind(consumer, schema.shape.kind.value);
  const ensembles = { from: migration.ensemble(getOppositeSide(toSide)), to: migration.ensemble(toSide) };
  return { consumer: consumer as Args, ...selectPlainOrTlsEnsembles(consumer, ensembles) };
}

/** The user may have changed the consumer's `kind` between an interrupted run and its resumption. */
function requireSameKind({ name, kind }: ConsumerArgs, plannedKind: string): void {
  if (kind === plannedKind) return;
  throw new MigrationError(
    "consumer-kind-changed",
    `consumers.${name}: its kind is now ${kind}, but an unfinished run began while it was ${plannedKind}. Set kind: ${plannedKind} again, and run the same command again.`,
  );
}

/** Keeps a forged journal from running the consumer's commands on an unrelated host. */
function requireOwnHost<Args extends ConsumerArgs>(
  schema: ConsumerSchema<Args>,
  consumer: Args,
  host: string,
): void {
  const ownHosts = Object.keys(extractConsumerDeclaration(schema, consumer).hosts);
  if (!ownHosts.includes(host)) throw new UnknownHost(host, ownHosts);
}
