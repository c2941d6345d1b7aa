/** All kinds of consumers. To add one, create a folder that exports a `ConsumerKind`, and add it to this list. */
import { z } from "zod";
import { clickhouse } from "./clickhouse/consumer";
import type { ConsumerKind } from "./driver";
import type { Handlers } from "../engine/step";
import { pegasus } from "./pegasus/consumer";
import type { World } from "../transports/contract";

const KINDS = [clickhouse, pegasus] as const;

type Schemas<Kinds> = { readonly [At in keyof Kinds]: Kinds[At] extends { schema: infer S } ? S : never };

export const consumerSchema = z.discriminatedUnion(
  "kind",
  KINDS.map(({ schema }) => schema) as unknown as Schemas<typeof KINDS>,
);

export type Consumer = z.output<typeof consumerSchema>;

const BY_NAME: ReadonlyMap<string, ConsumerKind<Consumer>> = new Map(KINDS.map((kind) => [kind.kind, kind]));

export function kindOf({ kind }: Consumer): ConsumerKind<Consumer> {
  const found = BY_NAME.get(kind);
  if (!found) throw new Error(`no consumer of the kind ${kind}`);
  return found;
}

export const consumerSecrets = [...BY_NAME.values()].flatMap(({ kind, stackSecrets = [] }) =>
  stackSecrets.map((secret) => ({ ...secret, kind })),
);

export const consumerHandlers: Handlers<World> = Object.fromEntries(
  KINDS.flatMap(({ handlers }) => Object.entries(handlers)),
);
