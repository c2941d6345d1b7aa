/**
 * Reads one line of a journal. Root on any host can write such lines, so each is checked against a schema. That settles
 * its shape only: `run/migration/decide/trust.ts` decides whether its steps may run.
 */
import { z } from "zod";
import type { Entry } from "./journal";
import { STRATEGY_NAMES } from "./route";
import { PHASE_NAMES, ROLE_NAMES } from "./step";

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
  z.object({ kind: z.enum(["finalize", "install", "remove"]) }),
]);

const step = z.object({
  id: z.string(),
  host: name,
  kind: name,
  role: z.enum(ROLE_NAMES).optional(),
  args: object,
  says: z.string(),
  brief: z.string().optional(),
  restarts: flag,
  proves: z.string().optional(),
  undo: z.string().optional(),
  lasting: flag,
  holdsUntil: z.string().optional(),
  startsAgain: flag,
  pointOfNoReturn: flag,
  guardsUndo: flag,
});

const route = z.object({
  to: side,
  strategy: z.enum(STRATEGY_NAMES),
  roots: z.array(z.string()).optional(),
  fromKeepsServing: z.boolean(),
  toServesOthers: z.boolean(),
});

const plan = z.object({
  title: z.string(),
  operation,
  route: route.optional(),
  choices: z.string().optional(),
  found: z.record(z.string(), z.string()).optional(),
  stages: z.array(z.object({ phase: z.enum(PHASE_NAMES), steps: z.array(step) })),
});

const place = z.object({ run: name, seq: z.int().min(0), at: z.iso.datetime() });

const entry = z.discriminatedUnion("event", [
  place.extend({
    event: z.literal("begin"),
    owner: line,
    plan,
    number: z.int().min(0).optional(),
  }),
  place.extend({ event: z.enum(["intent", "undoing", "undone"]), step: z.string() }),
  place.extend({ event: z.literal("done"), step: z.string(), result: object.optional(), found: z.string() }),
  place.extend({ event: z.literal("failed"), step: z.string(), reason: z.string() }),
  place.extend({ event: z.enum(["rewound", "kept"]), because: z.string() }),
  place.extend({ event: z.literal("end"), outcome: z.enum(["done", "taken back"]) }),
  place.extend({ event: z.literal("owned"), what: z.string(), by: z.array(line) }),
]) satisfies z.ZodType<Entry>;

/**
 * Fields that the schema does not know are kept.
 * @returns undefined for a line that counts as not written: a power failure has cut it off, or it is not ours
 */
export function readEntry(text: string): Entry | undefined {
  try {
    const read: unknown = JSON.parse(text);
    return entry.safeParse(read).success ? (read as Entry) : undefined;
  } catch {
    // No JSON, or nested too deeply to be checked.
    return undefined;
  }
}
