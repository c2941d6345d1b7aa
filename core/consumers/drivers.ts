/** All kinds of consumers. To add one, create a directory that exports a `ConsumerDriver`, and add it to this list. */
import { z } from "zod";
import { handlersOf } from "../zookeeper/steps/definition/define-step";
import { clickhouse } from "./clickhouse/driver";
import { readDeclared, stackSecretsOf, type Declared } from "./declared";
import type { ConsumerArgs, ConsumerDriver, Recognized } from "./driver";
import { generic } from "./generic/driver";
import { pegasus } from "./pegasus/driver";
import { userCommand } from "./steps/command";
import type { Host } from "../host/contract";
import type { Program } from "../host/programs";
import { kafka } from "./kafka/driver";

const DRIVERS = [clickhouse, pegasus, kafka, generic] as const;

type Schemas<Drivers> = {
  readonly [At in keyof Drivers]: Drivers[At] extends { schema: infer S } ? S : never;
};

export const consumerSchema = z.discriminatedUnion(
  "kind",
  DRIVERS.map(({ schema }) => schema) as unknown as Schemas<typeof DRIVERS>,
);

export type Consumer = z.output<typeof consumerSchema>;

/**
 * Erasing the types is safe, because a driver only receives arguments of its own kind and facts that it observed
 * itself.
 */
const ALL: readonly ConsumerDriver<ConsumerArgs, object>[] = DRIVERS;

export function driverOf({ kind }: ConsumerArgs): ConsumerDriver<ConsumerArgs, object> {
  const found = ALL.find(({ schema }) => schema.shape.kind.value === kind);
  if (!found) throw new Error(`no consumer of the kind ${kind}`);
  return found;
}

export function declaredBy(consumer: ConsumerArgs): Declared {
  return readDeclared(driverOf(consumer).schema, consumer);
}

/** @returns undefined if no driver knows that process */
export async function recognizeConsumer(program: Program, host: Host): Promise<Recognized | undefined> {
  return (await Promise.all(ALL.map(async (driver) => driver.recognize?.(program, host)))).find(Boolean);
}

export const consumerSecrets = ALL.flatMap(({ schema }) =>
  stackSecretsOf(schema).map((secret) => ({ ...secret, kind: schema.shape.kind.value })),
);

export const consumerHandlers = handlersOf([userCommand, ...ALL.flatMap(({ steps }) => steps)]);
