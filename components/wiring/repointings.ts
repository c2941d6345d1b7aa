/**
 * Keeps a migration and its `ConsumerRepoint` resources, the repointings, together. A move may pause its consumers until
 * they are repointed, so there are two checks:
 *
 * 1. Before the migration is registered with Pulumi, every consumer must have a repointing (`checkAllRepointed`).
 * 2. In a preview, `--target` or `--exclude` must not leave a repointing out of the update (`checkMovedTogether`).
 *
 * Pulumi tells neither a program nor a provider about those flags, so the second check infers them from Pulumi's _answer_
 * for each resource, which is its outputs. A resource that would be updated answers with its new inputs. A resource that
 * is left out answers with its stored outputs, or with nothing if it does not exist yet.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../../core/engine/errors";
import { listConsumers, listKnownNames, type Consumers, type DeclaredConsumer } from "./declared-consumers";
import { readOutput } from "./deferred";
import * as pulumi from "./sdk";

/** The default of a migration's argument `active`. */
const DEFAULT_ACTIVE_SIDE = "target";

export interface Repointing extends DeclaredConsumer {
  readonly resource: pulumi.CustomResource;
}

/** Reports the consumers without a repointing. */
export function checkAllRepointed(
  migration: string,
  consumers: Consumers,
  repointings: readonly DeclaredConsumer[],
): Problem[] {
  const repointedNames = new Set(listKnownNames(repointings));
  const unmatchedConsumers = listConsumers(consumers).filter(
    ({ name }) => name === undefined || !repointedNames.has(name),
  );
  // If a repointing's consumer name is an output, that repointing may turn out to be for any one of those consumers.
  const unnamedRepointings = repointings.filter(({ name }) => name === undefined);
  const mayAllBeMatchedLater = unmatchedConsumers.length <= unnamedRepointings.length;
  if (mayAllBeMatchedLater) return [];
  return unmatchedConsumers.map(({ name }) => repointMissingProblem(migration, name));
}

/** What Pulumi has answered for a migration and its repointings. A side may be a value that the preview does not know. */
export interface Answers {
  /** False if the migration is new, and is itself left out of the update. */
  readonly hasMigration: boolean;
  /** The migration's argument `active`. */
  readonly active: unknown;
  /** The side that each consumer will be on after the update. */
  readonly consumers: readonly { readonly name: string | undefined; readonly side: unknown }[];
}

/** Resolves once Pulumi has answered for all of these resources. In an update, their work is done by then. */
export async function waitForAnswers(
  migration: pulumi.CustomResource,
  repointings: readonly Repointing[],
): Promise<Answers> {
  const [target, active, consumers] = await Promise.all([
    readProperty(migration, "target"),
    readProperty(migration, "active"),
    Promise.all(repointings.map(readConsumerSide)),
  ]);
  // `target` is a required argument, so only an empty answer lacks it.
  return { hasMigration: target !== undefined, active, consumers };
}

/** A repointing has a copy of its migration's arguments, and points its consumer at the `active` side in that copy. */
async function readConsumerSide({ name, resource }: Repointing): Promise<Answers["consumers"][number]> {
  const migrationArgs = await readProperty(resource, "migration");
  // A repointing that is not created has never moved its consumer away from the source.
  if (!isMap(migrationArgs)) return { name, side: "source" };
  return { name, side: migrationArgs["active"] ?? DEFAULT_ACTIVE_SIDE };
}

function readProperty(resource: pulumi.CustomResource, name: string): Promise<unknown> {
  return readOutput(Reflect.get(resource, name));
}

/** Reports the consumers that a previewed update would leave on another side than the data. */
export function checkMovedTogether({ hasMigration, active, consumers }: Answers): Problem[] {
  if (!hasMigration || pulumi.isUnknown(active)) return [];
  const dataSide = typeof active === "string" ? active : DEFAULT_ACTIVE_SIDE;
  const leftBehind = consumers.filter(({ side }) => side !== dataSide);
  return leftBehind.map(({ name = "a consumer" }) => repointLeftOutProblem(name, dataSide));
}

const repointMissingProblem = defineProblem("repoint-missing", (where: string, name: string = "NAME") => ({
  where,
  message: `there is no ConsumerRepoint for the consumer ${name}. It would stay paused, or keep the old addresses.`,
  fix: `Add new ConsumerRepoint("${name}", { migration, consumer: "${name}" }), with no await between the migration's constructor and this one.`,
}));

const repointLeftOutProblem = defineProblem("repoint-left-out", (where: string, side: string) => ({
  where,
  message:
    `this update leaves the data on the ${side}, and this consumer on the other side, because it leaves out the consumer's ConsumerRepoint. ` +
    "It may stay paused unless the migration and its repointings are updated together.",
  fix: "Run pulumi up without --target and --exclude, or add --target-dependents to the migration's --target.",
}));
