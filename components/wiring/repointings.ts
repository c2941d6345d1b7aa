/**
 * Keeps a migration and its `ConsumerRepoint`s together. A move may pause its consumers until they are repointed, so no
 * repointing may be missing from the update, or have to wait for another migration.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { defineProblem, type Problem } from "../../core/engine/errors";
import type { ConsumerArgument } from "./inputs";
import * as pulumi from "./sdk";
import { isDeferred, mapInput, readOutput, throwIfProblems } from "./wiring";

export type Consumers = readonly ConsumerArgument[] | Readonly<Record<string, ConsumerArgument>>;

export interface DeclaredConsumer {
  /** Undefined if it is an output. */
  readonly name: string | undefined;
  /** The consumers that are repointed first, as far as they are not outputs. The provider orders the others itself. */
  readonly after: readonly string[];
  readonly consumer: ConsumerArgument;
}

export interface Repointing extends DeclaredConsumer {
  readonly resource: pulumi.CustomResource;
}

/**
 * Finds the consumer that a repointing names. An object that is not one of `consumers` is left to the provider, which
 * compares it with the migration's.
 *
 * @param where the name of the repointing
 * @throws RunError if there is no consumer with that name
 */
export function findConsumer(
  where: string,
  consumers: Consumers,
  wanted: string | ConsumerArgument,
): DeclaredConsumer {
  const all = listConsumers(consumers);
  const found = all.find(({ name, written }) => (typeof wanted === "string" ? name : written) === wanted);
  if (found) return found;
  if (typeof wanted === "string") throwIfProblems([noSuchConsumerProblem(where, wanted, all)]);
  return describeConsumer(wanted as ConsumerArgument);
}

function listConsumers(consumers: Consumers) {
  if (isDeferred(consumers)) return [];
  return Object.entries(consumers).map(([key, written]) => ({
    ...describeConsumer(written, Array.isArray(consumers) ? undefined : key),
    written,
  }));
}

/** @param key its key in a map, which is its default name. Otherwise that is its kind. */
function describeConsumer(written: ConsumerArgument, key?: string): DeclaredConsumer {
  const plain = isMap(written) && !isDeferred(written) ? written : {};
  const { kind, name = key ?? kind, after } = plain as Readonly<Record<string, unknown>>;
  return {
    name: typeof name === "string" ? name : undefined,
    after: Array.isArray(after) ? after.filter((dependency) => typeof dependency === "string") : [],
    consumer:
      key === undefined
        ? written
        : (mapInput<unknown, object>(written, (known) => ({
            name: key,
            ...(known as object),
          })) as ConsumerArgument),
  };
}

const noSuchConsumerProblem = defineProblem(
  "repoint-names-no-consumer",
  (where: string, name: string, consumers: readonly DeclaredConsumer[]) => ({
    where,
    message:
      `its migration has no consumer ${name}. Its consumers are: ` +
      `${consumers.flatMap((consumer) => consumer.name ?? []).join(", ") || "none"}.`,
    fix: "Correct the name, or add it to the consumers of the ZkDataMigration.",
  }),
);

/** A repointing whose consumer's name is an output may stand for any one consumer. */
export function checkAllRepointed(
  migration: string,
  consumers: Consumers,
  repointings: readonly DeclaredConsumer[],
): Problem[] {
  const named = new Set(repointings.flatMap(({ name }) => name ?? []));
  const missing = listConsumers(consumers).filter(({ name }) => name === undefined || !named.has(name));
  const unnamed = repointings.filter(({ name }) => name === undefined);
  return missing.length > unnamed.length
    ? missing.map(({ name }) => repointMissingProblem(migration, name))
    : [];
}

const repointMissingProblem = defineProblem("repoint-missing", (where: string, name: string = "NAME") => ({
  where,
  message: `there is no ConsumerRepoint for the consumer ${name}. It would stay paused, or keep the old addresses.`,
  fix: `Add new ConsumerRepoint("${name}", { migration, consumer: "${name}" }), with no await between the migration's constructor and this one.`,
}));

/**
 * Waits until Pulumi has answered for all of these resources, and in a preview compares the sides that it would leave
 * them on. A preview returns the inputs of a resource that it updates, the stored outputs of one that `--target` leaves
 * out, and nothing for one that it does not create. Neither a program nor a provider is told about `--target` otherwise.
 */
export async function checkMovedTogether(
  migration: pulumi.CustomResource,
  repointings: readonly Repointing[],
): Promise<Problem[]> {
  const read = (resource: pulumi.CustomResource, key: string) => readOutput(Reflect.get(resource, key));
  const [target, active, ...copies] = await Promise.all([
    read(migration, "target"),
    read(migration, "active"),
    ...repointings.map(({ resource }) => read(resource, "migration")),
  ]);
  if (!pulumi.isDryRun() || target === undefined || pulumi.isUnknown(active)) return [];
  const side = typeof active === "string" ? active : "target";
  const getSide = (copy: unknown) => (isMap(copy) ? (copy["active"] ?? "target") : "source");
  const behind = repointings.filter((_, index) => getSide(copies[index]) !== side);
  return behind.map(({ name = "a consumer" }) => repointLeftOutProblem(name, side));
}

const repointLeftOutProblem = defineProblem("repoint-left-out", (where: string, side: string) => ({
  where,
  message:
    `this update leaves the data on the ${side}, and this consumer on the other side, because it leaves out the consumer's ConsumerRepoint. ` +
    "It may stay paused unless the migration and its repointings are updated together.",
  fix: "Run pulumi up without --target and --exclude, or add --target-dependents to the migration's --target.",
}));

/** By stack, because the Automation API runs several programs in one process. */
const lastTurns = new WeakMap<object, Promise<void>>();

/**
 * Orders the migrations of a stack as they are constructed. The provider runs one operation at a time, so a second move
 * could otherwise begin while the consumers of the first are still paused.
 */
export function takeTurn(): { readonly begun: Promise<void> | undefined; readonly end: () => void } {
  const stack = pulumi.getStackResource() ?? lastTurns;
  const begun = lastTurns.get(stack);
  let end!: () => void;
  lastTurns.set(stack, new Promise((resolve) => (end = resolve)));
  return { begun, end };
}
