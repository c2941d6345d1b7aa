/** Extracts the arguments that a consumer's schema marks as hosts, commands, accepted losses or stack secrets. */
import { z } from "zod";
import { onEach } from "../arguments/hosts";
import { aboutOf, isMap, meantFor, type About } from "../arguments/place";
import type { Hosts, UserCommand } from "../host/contract";

interface Field extends About {
  /** The path of the argument, such as `["writers", "pause"]`. */
  readonly path: readonly string[];
  readonly value: unknown;
}

function fieldsOf(schema: unknown, value: unknown, path: readonly string[] = []): Field[] {
  const [about, inner] = [aboutOf(schema), meantFor(schema, value)];
  if (about.mark || !(inner instanceof z.ZodObject)) return [{ ...about, path, value }];
  return Object.entries(inner.shape).flatMap(([key, field]) =>
    fieldsOf(field, isMap(value) ? value[key] : undefined, [...path, key]),
  );
}

export interface Declared {
  /** The hosts of the consumer's servers, which connect to the ensemble. */
  readonly hosts: Hosts;
  /** The user's commands, keyed by argument path. */
  readonly commands: Readonly<Record<string, readonly UserCommand[]>>;
  /** The paths of the arguments with which the user has accepted a loss of data. */
  readonly accepted: readonly string[];
  /** The arguments that determine what a run does, as opposed to how. A run is resumed only if these are unchanged. */
  readonly choices: Readonly<Record<string, unknown>>;
  /** The subset of `choices` that names the edited files. */
  readonly places: Readonly<Record<string, unknown>>;
}

export function readDeclared(schema: z.ZodType, args: unknown): Declared {
  const fields = fieldsOf(schema, args);
  const marked = (mark: About["mark"]) => fields.filter((one) => one.mark === mark && one.value);
  const hosts = Object.assign({}, ...marked("hosts").map(({ value }) => value)) as Hosts;
  const commands = marked("command").map(({ path, value }) => [
    path.join("."),
    typeof value === "string" ? onEach(hosts, value) : (value as UserCommand[]),
  ]);
  const choices = fields.filter(({ mark = "acceptsLoss", secret }) => mark === "acceptsLoss" && !secret);
  return {
    hosts,
    choices: byPath(choices),
    places: byPath(choices.filter(({ namesFiles }) => namesFiles)),
    commands: Object.fromEntries(commands) as Declared["commands"],
    accepted: marked("acceptsLoss").map(({ path }) => path.join(".")),
  };
}

function byPath(fields: readonly Field[]): Record<string, unknown> {
  return Object.fromEntries(fields.map(({ path, value }) => [path.join("."), value]));
}

/**
 * Lists the stack secrets that apply to every consumer with this schema, each with the path of the argument that it
 * fills.
 */
export function stackSecretsOf(schema: z.ZodType) {
  return fieldsOf(schema, undefined).flatMap(({ stackSecret, path }) =>
    stackSecret ? [{ ...stackSecret, path }] : [],
  );
}
