/**
 * Parses the _records_ that this package keeps on the hosts besides the journal, such as `discovered.json`. A record that does not
 * parse is _damaged_. It never counts as absent, because whatever it has said would be lost in silence.
 *
 * A record is flushed before it replaces its predecessor, so a power cut leaves the old or the new content. An empty copy of a record
 * that several hosts have still counts as never written, since that is what a file system leaves of a write that it has lost.
 */
import type { z } from "zod";
import { defineProblem, Refusal } from "../engine/errors";
import { parseJson } from "../engine/json";
import type { Host } from "../host/contract";

export interface RecordKind<Value> {
  readonly schema: z.ZodType<Value>;
  /** Sentences that say what happens without the record, and what the operator must see to before removing it. */
  readonly ifRemoved: string;
}

/** One host's copy of a record. */
export type RecordCopy<Value> = { readonly host: string } & (
  | { readonly state: "sound"; readonly text: string; readonly value: Value }
  | { readonly state: "absent" | "damaged" }
);

/**
 * Reads a record that only this host has.
 * @returns undefined if there is no such file
 * @throws Refusal if it is damaged
 */
export async function readRecord<Value>(
  host: Host,
  path: string,
  kind: RecordKind<Value>,
): Promise<Value | undefined> {
  const content = await host.readFile(path);
  if (!content) return undefined;
  const value = parseJson(kind.schema, String(content));
  if (value !== undefined) return value;
  throw refuseDamagedCopies([{ host: host.name, state: "damaged" }], path, kind);
}

export async function readCopy<Value>(
  host: Host,
  path: string,
  { schema }: RecordKind<Value>,
): Promise<RecordCopy<Value>> {
  const text = String((await host.readFile(path)) ?? "");
  if (text === "") return { host: host.name, state: "absent" };
  const value = parseJson(schema, text);
  if (value === undefined) return { host: host.name, state: "damaged" };
  return { host: host.name, state: "sound", text, value };
}

/**
 * Returns the values of the sound copies, for a record of which any one copy is enough.
 * @throws Refusal if there is none, but a damaged one
 */
export function requireSoundCopies<Value>(
  copies: readonly RecordCopy<Value>[],
  path: string,
  kind: RecordKind<Value>,
): Value[] {
  const values = listSoundValues(copies);
  if (values.length === 0 && countDamaged(copies) > 0) throw refuseDamagedCopies(copies, path, kind);
  return values;
}

export function listSoundValues<Value>(copies: readonly RecordCopy<Value>[]): Value[] {
  return copies.filter((copy) => copy.state === "sound").map(({ value }) => value);
}

export function countDamaged(copies: readonly RecordCopy<unknown>[]): number {
  return copies.filter(({ state }) => state === "damaged").length;
}

/** Names each damaged copy. It quotes none, because a record may hold secrets. */
export function refuseDamagedCopies(
  copies: readonly RecordCopy<unknown>[],
  path: string,
  { ifRemoved }: Pick<RecordKind<unknown>, "ifRemoved">,
): Refusal {
  const listHosts = (state: RecordCopy<unknown>["state"]) =>
    copies.filter((copy) => copy.state === state).map(({ host }) => host);
  const places = listHosts("damaged").map((host) => `${host}:${path}`);
  return new Refusal([damagedRecordProblem(places, listHosts("sound"), ifRemoved)]);
}

export const damagedRecordProblem = defineProblem(
  "record-damaged",
  (places: readonly string[], soundHosts: readonly string[], ifRemoved: string) => {
    const source = soundHosts.length > 0 ? `its sound copy on ${soundHosts.join(" or ")}` : "a backup";
    return {
      where: places.join(", "),
      message: "this record is damaged, and the command depends on what it has said.",
      fix: `Restore the file from ${source}, and run the same command again. If that is impossible, remove the file. ${ifRemoved}`,
    };
  },
);
