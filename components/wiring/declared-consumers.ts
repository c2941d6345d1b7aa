/**
 * Reads a migration's `consumers` in a constructor, where any part of them may still be an output. The argument is either
 * a map, whose keys are the default names, or a list, in which a consumer's default name is its `kind`.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { defineProblem } from "../../core/engine/errors";
import { isDeferred, mapInput } from "./deferred";
import type { ConsumerArgument } from "./inputs";
import { toRunError } from "./throw-problems";

export type Consumers = readonly ConsumerArgument[] | Readonly<Record<string, ConsumerArgument>>;

/** What a constructor can tell about a consumer, before any output is known. */
export interface DeclaredConsumer {
  /** Undefined if the name is an output. */
  readonly name: string | undefined;
  /** The consumers that are repointed first, as far as they are not outputs. The provider orders the others itself. */
  readonly after: readonly string[];
  /** The consumer's arguments. A consumer from a map has its key as the default `name`. */
  readonly consumer: ConsumerArgument;
}

/** An entry of a migration's `consumers`. */
interface ListedConsumer extends DeclaredConsumer {
  /** The very object that the program has passed, by which a repointing may refer to the consumer. */
  readonly programObject: ConsumerArgument;
}

/**
 * Finds the consumer that a repointing refers to, by its name or by its object.
 * @param where the name of the repointing
 * @throws RunError if there is no consumer with that name
 */
export function findConsumer(
  where: string,
  consumers: Consumers,
  nameOrObject: string | ConsumerArgument,
): DeclaredConsumer {
  const candidates = listConsumers(consumers);
  if (typeof nameOrObject === "string") {
    const match = candidates.find(({ name }) => name === nameOrObject);
    if (!match) throw toRunError([noSuchConsumerProblem(where, nameOrObject, candidates)]);
    return match;
  }
  // An object that is not among `consumers` may be a copy of one. The provider compares it with the migration's consumers.
  return (
    candidates.find(({ programObject }) => programObject === nameOrObject) ??
    describeListElement(nameOrObject)
  );
}

/** Lists no consumer if the whole collection is an output. */
export function listConsumers(consumers: Consumers): ListedConsumer[] {
  if (isDeferred(consumers)) return [];
  return Object.entries(consumers).map(([key, consumer]) =>
    Array.isArray(consumers) ? describeListElement(consumer) : describeMapEntry(key, consumer),
  );
}

function describeListElement(consumer: ConsumerArgument): ListedConsumer {
  const { kind, name = kind, after } = readPlainFields(consumer);
  return { ...selectKnownTexts(name, after), consumer, programObject: consumer };
}

function describeMapEntry(key: string, consumer: ConsumerArgument): ListedConsumer {
  const { name = key, after } = readPlainFields(consumer);
  // A repointing sends its consumer to the provider without the map, so the key has to travel in the consumer itself.
  const namedConsumer = mapInput<unknown, object>(consumer, (fields) => ({
    name: key,
    ...(fields as object),
  }));
  return {
    ...selectKnownTexts(name, after),
    consumer: namedConsumer as ConsumerArgument,
    programObject: consumer,
  };
}

/** Returns no fields if the whole consumer is an output. */
function readPlainFields(consumer: unknown): Readonly<Record<string, unknown>> {
  return isMap(consumer) && !isDeferred(consumer) ? consumer : {};
}

/** Leaves out whatever is not a plain string, such as an output. */
function selectKnownTexts(name: unknown, after: unknown): Pick<DeclaredConsumer, "name" | "after"> {
  return {
    name: typeof name === "string" ? name : undefined,
    after: Array.isArray(after) ? after.filter((dependency) => typeof dependency === "string") : [],
  };
}

/** Lists the names that are not outputs. */
export function listKnownNames(consumers: readonly DeclaredConsumer[]): string[] {
  return consumers.map(({ name }) => name).filter((name) => name !== undefined);
}

const noSuchConsumerProblem = defineProblem(
  "repoint-names-no-consumer",
  (where: string, name: string, consumers: readonly DeclaredConsumer[]) => ({
    where,
    message:
      `its migration has no consumer ${name}. Its consumers are: ` +
      `${listKnownNames(consumers).join(", ") || "none"}.`,
    fix: "Correct the name, or add it to the consumers of the ZkDataMigration.",
  }),
);
