/**
 * Reads one line of a journal. Root on any host can write such lines, so each is checked against a schema. That settles
 * its shape only: each kind of step checks its own params and results.
 */
import { z } from "zod";
import { MigrationError } from "./errors";
import type { Entry } from "./journal";
import { STRATEGY_NAMES } from "./route";
import { PHASE_NAMES } from "./step";
import type { StoredStep } from "./stored-plan";
import { FORMAT } from "./stored-plan";

/** Becomes part of file names on the hosts. */
const name = z.string().regex(/^[A-Za-z0-9][\w.-]*$/);
/** Shown in a terminal, where a control character could hide what follows. */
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

/** Its `args` are read like params, for the facts in them. Its texts are left out. */
const stepOfFormat1 = step
  .omit({ params: true, hasUndo: true })
  .extend({ args: object, undo: z.string().optional() })
  .transform(({ args, undo, ...rest }) => ({
    params: args,
    ...rest,
    hasUndo: undo === undefined ? undefined : (true as const),
  }));

const route = z.object({
  to: side,
  strategy: z.enum(STRATEGY_NAMES),
  roots: z.array(z.string()).optional(),
  fromKeepsServing: z.boolean(),
  toServesOthers: z.boolean(),
  forwards: flag,
});

const quorum = z.object({ hosts: z.array(name), needs: z.int().min(0) });

const planWith = (steps: z.ZodType<StoredStep>) =>
  z.object({
    title: z.string(),
    operation,
    route: route.optional(),
    choices: z.string().optional(),
    places: z.record(z.string(), z.string()).optional(),
    found: z.record(z.string(), z.string()).optional(),
    stages: z.array(
      z.object({ phase: z.enum(PHASE_NAMES), steps: z.array(steps), quorum: quorum.optional() }),
    ),
  });

const place = z.object({ run: name, seq: z.int().min(0), at: z.iso.datetime() });

const begin = place.extend({ event: z.literal("begin"), owner: line, number: z.int().min(0).optional() });

const beginOfFormat1 = begin
  .extend({ format: z.undefined().optional(), plan: planWith(stepOfFormat1) })
  .transform((read) => ({ ...read, format: 1 as const }));

const beginOfLaterFormat = place.extend({ event: z.literal("begin"), format: z.int().gt(FORMAT) });

const entry = z
  .discriminatedUnion("event", [
    begin.extend({ format: z.literal(FORMAT), plan: planWith(step) }),
    place.extend({ event: z.enum(["intent", "undoing"]), step: z.string() }),
    place.extend({ event: z.literal("undone"), step: z.string(), lossAccepted: flag }),
    place.extend({
      event: z.literal("done"),
      step: z.string(),
      result: object.optional(),
      found: z.string(),
    }),
    place.extend({ event: z.enum(["failed", "deferred"]), step: z.string(), reason: z.string() }),
    place.extend({ event: z.enum(["rewound", "kept"]), because: z.string() }),
    place.extend({ event: z.literal("end"), outcome: z.enum(["done", "taken back"]) }),
    place.extend({ event: z.literal("owned"), what: z.string(), by: z.array(line) }),
  ])
  .or(beginOfFormat1) satisfies z.ZodType<Entry>;

/**
 * Fields that the schema does not know are left out.
 * @returns undefined for a line that counts as not written: a power failure has cut it off, or it is not ours
 * @throws MigrationError for a run of a later release. Without it, the history would be wrong.
 */
export function readEntry(text: string): Entry | undefined {
  const read = parse(entry, text);
  const later = read ? undefined : parse(beginOfLaterFormat, text);
  if (!later) return read;
  throw new MigrationError(
    "journal-format-newer",
    `journal.jsonl: found the run ${later.run} in format ${later.format}; expected format ${FORMAT} at most. Use the release ` +
      "that has written it. If nobody has used a newer one, the line is forged (SECURITY.md).",
  );
}

function parse<Value>(schema: z.ZodType<Value>, text: string): Value | undefined {
  try {
    return schema.safeParse(JSON.parse(text)).data;
  } catch {
    // No JSON, or nested too deeply to be checked.
    return undefined;
  }
}
