/**
 * Finds the values in a step from a journal that the current arguments do not account for. Pure.
 *
 * A value is accepted if a step that is planned from the arguments has it, too. Any other value must be a fact that was
 * found on the hosts, and a fact is a number, a flag, an IP address or a single word without a slash. So a new kind of
 * step is covered without a list. But a single word can be a command, a user or a file name, and a number can be a port.
 * So under the names for these, only the value from the arguments is accepted.
 */
import { isIP } from "node:net";
import type { Json, JsonObject, Step } from "../../engine/step";
import { STATE_FOLDER } from "../../journal/folder";
import { isIn } from "../../zookeeper/install/own-folders";

export interface Value {
  /** The innermost name that it has: `run` for `args.command.run`. The items of a list have the list's name. */
  readonly name: string;
  readonly value: Json;
}

/** Names of commands for a shell. */
export const COMMANDS = ["run", "start", "stop", "restart"];
const PATH = /^(path|dir|file|folder|home|staging)s?$|[a-z](Path|Dir|File|Folder)s?$/;
const OTHER_NAMES = ["runAs", "user", "secret", "element", "host", "port", "clientPort"];

/** Facts of any form. They are only compared, or are the content of a znode. */
const DATA = /^(membership|excluded)$|[aA]ddresses$/;
const WORD = /^(\w[\w.@+-]*)?$/;

export interface Possible {
  /** Every step that the arguments can lead to. */
  readonly all: readonly Step[];
  /** Those on the hosts that belong with the step's own. */
  readonly beside: readonly Step[];
}

export function foreignArguments(step: Step, { all, beside }: Possible): Value[] {
  const ofKind = beside.filter(({ kind }) => kind === step.kind);
  const named = (steps: readonly Step[], name: string) =>
    steps.flatMap((one) => plannedIn(one).get(name) ?? []);
  const isKnown = (text: string) =>
    all.some((one) => [...plannedIn(one).values()].some((texts) => texts.includes(text)));
  return valuesIn(step.args, (name) => DATA.test(name)).filter((one) => {
    if (!isFromArguments(one.name)) return !isFact(one.value) && !isKnown(textOf(one));
    // Some kinds are planned only because of a fact. They share their values with the other steps there.
    const own = named(ofKind, one.name);
    return !(own.length > 0 ? own : named(beside, one.name)).includes(textOf(one));
  });
}

/** Later steps open the files that a result names. These must lie in a folder that the arguments name, or in ours. */
export function foreignResults(result: JsonObject, all: readonly Pick<Step, "args">[]): Value[] {
  const files = valuesIn(result).filter(({ name }) => PATH.test(name) || name === "name" || name === "log");
  return files.filter(({ value }) => {
    if (typeof value !== "string") return typeof value === "object" && value !== null;
    if (!value.includes("/")) return value === "..";
    const paths = all.flatMap(({ args }) => valuesIn(args)).filter(({ name }) => PATH.test(name));
    const folders = [STATE_FOLDER, ...paths.map((one) => one.value).filter((one) => typeof one === "string")];
    return value.includes("/..") || !folders.some((folder) => isIn(folder, value));
  });
}

function isFromArguments(name: string): boolean {
  return COMMANDS.includes(name) || PATH.test(name) || OTHER_NAMES.includes(name);
}

function isFact(value: Json): boolean {
  return typeof value !== "string" || WORD.test(value) || isIP(value) !== 0;
}

/** What must come from the arguments is one value, whatever its type. So it cannot be hidden in a list or an object. */
function valuesIn(object: JsonObject, isSkipped: (name: string) => boolean = () => false): Value[] {
  const below = (name: string, value: Json | undefined): Value[] => {
    if (value === undefined || isSkipped(name)) return [];
    if (value === null || typeof value !== "object" || isFromArguments(name)) return [{ name, value }];
    if (Array.isArray(value)) return value.flatMap((item: Json) => below(name, item));
    return valuesIn(value as JsonObject, isSkipped);
  };
  return Object.entries(object).flatMap(([name, value]) => below(name, value));
}

const planned = new WeakMap<Step, ReadonlyMap<string, readonly string[]>>();

/** The values of a possible step as JSON, by name. Its id is among them, since steps name each other. */
function plannedIn(step: Step): ReadonlyMap<string, readonly string[]> {
  const known = planned.get(step);
  if (known) return known;
  const texts = new Map<string, string[]>();
  for (const one of valuesIn({ ...step.args, id: step.id }))
    texts.set(one.name, [...(texts.get(one.name) ?? []), textOf(one)]);
  planned.set(step, texts);
  return texts;
}

function textOf({ value }: Value): string {
  return JSON.stringify(value);
}
