/**
 * Parses one line of a journal. Root on any host can forge lines, so each line is validated against a schema. The
 * schema covers only the shape; each step kind validates its own params and results.
 */
import { z } from "zod";
import { Refusal } from "./errors";
import type { Entry } from "./journal";
import { STRATEGY_NAMES } from "./route";
import { PHASE_NAMES } from "./step";
import type { StoredStep } from "./stored-plan";
import { FORMAT } from "./stored-plan";
import { unsupportedFormat } from "./unsupported-format";

/** Names become part of file names on the hosts, so their characters are restricted. */
const name = z.string().regex(/^[A-Za-z0-9][\w.-]*$/);
/** Excludes control characters, which could hide the text that follows them in a terminal. */
const line = z.string().regex(/^\P{Cc}*$/u);
const side = z.enum(["source", "target"]);
const object = z.record(z.string(), z.json());
const flag = z.literal(true).optional();

const operation = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("move"), to: side, standby: flag }),
  z.object({ kind: z.literal("repoint"), consumer: name, to: side }),
  z.object({ kind: z.enum(["maintenance", "finalize", "install", "remove"]) }),
]);

const step = z.object({
  id: z.string(),
  host: name,
  kind: name,
  params: object,
  hasUndo: flag,
  lasting: flag,
  holdsUntil: z.string().optional(),
  startsAgain: flag,
  pointOfNoReturn: flag,
  guardsUndo: flag,
} satisfies Record<keyof StoredStep, z.ZodType>);

const route = z.object({
  to: side,
  strategy: z.enum(STRATEGY_NAMES),
  roots: z.array(z.string()).optional(),
  fromKeepsServing: z.boolean(),
  toServesOthers: z.boolean(),
  forwards: flag,
});

const quorum = z.object({ hosts: z.array(name), needs: z.int().min(0) });

const plan = z.object({
  title: z.string(),
  operation,
  route: route.optional(),
  choices: z.string().optional(),
  places: z.record(z.string(), z.string()).optional(),
  found: z.record(z.string(), z.string()).optional(),
  stages: z.array(z.object({ phase: z.enum(PHASE_NAMES), steps: z.array(step), quorum: quorum.optional() })),
});

const place = z.object({ run: name, seq: z.int().min(0), at: z.iso.datetime() });

/** Identifies a run in any format, so these names must never change. Format 1 had no `format` field. */
const beginInAnyFormat = z.object({ event: z.literal("begin"), run: name, format: z.int().default(1) });

const entry = z.discriminatedUnion("event", [
  place.extend({
    event: z.literal("begin"),
    format: z.literal(FORMAT),
    owner: line,
    number: z.int().min(0).optional(),
    plan,
  }),
  place.extend({ event: z.enum(["intent", "undoing"]), step: z.string() }),
  place.extend({ event: z.literal("undone"), step: z.string(), lossAccepted: flag }),
  place.extend({
    event: z.literal("done"),
    step: z.string(),
    result: object.optional(),
    found: z.string(),
  }),
  place.extend({ event: z.enum(["failed", "deferred"]), step: z.string(), reason: z.string() }),
  place.extend({ event: z.enum(["restarted", "kept"]), because: z.string() }),
  place.extend({ event: z.literal("end"), outcome: z.enum(["done", "undone"]) }),
  place.extend({ event: z.literal("owned"), what: z.string(), by: z.array(line) }),
]) satisfies z.ZodType<Entry>;

/**
 * Parses a journal line, dropping fields that the schema does not define.
 * @param journalDirectory where the journal is on the hosts, for the refusal
 * @returns undefined for a line to ignore, because a power failure truncated it or this tool did not write it
 * @throws Refusal for a run in another format. Skipping the run would make a migration look as if it had never begun.
 */
export function readEntry(text: string, journalDirectory: string): Entry | undefined {
  const read = parse(entry, text);
  const begin = read ? undefined : parse(beginInAnyFormat, text);
  if (!begin || begin.format === FORMAT) return read;
  throw new Refusal([
    unsupportedFormat({
      where: `${journalDirectory}/journal.jsonl`,
      found: `the run ${begin.run} in journal format ${begin.format}`,
      expected: `format ${FORMAT}`,
      journalDirectory,
    }),
  ]);
}

function parse<Value>(schema: z.ZodType<Value>, text: string): Value | undefined {
  try {
    return schema.safeParse(JSON.parse(text)).data;
  } catch {
    // The line is not JSON, or is nested too deeply to validate.
    return undefined;
  }
}
