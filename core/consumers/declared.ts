/** Reads from a consumer's arguments what its schema marks: hosts, commands, accepted losses and the stack's secrets. */
import { z } from "zod";
import { onEach } from "../arguments/hosts";
import { aboutOf, isMap, meantFor, type About } from "../arguments/place";
import type { Hosts, UserCommand } from "../host/contract";

interface Field extends About {
  /** `["writers", "pause"]` */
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
  /** The hosts of its servers, which are connected to the ensemble. */
  readonly hosts: Hosts;
  /** The user's own commands, by the argument that has them. */
  readonly commands: Readonly<Record<string, readonly UserCommand[]>>;
  /** The arguments with which the user has accepted that something is lost. */
  readonly accepted: readonly string[];
  /** The arguments that say what is done, and not only how. A run is resumed only if they are the same. */
  readonly choices: Readonly<Record<string, unknown>>;
  /** Those of them that name the files that are edited. */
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

/** The secrets that the stack's configuration has for all consumers with this schema, and where each belongs. */
export function stackSecretsOf(schema: z.ZodType) {
  return fieldsOf(schema, undefined).flatMap(({ stackSecret, path }) =>
    stackSecret ? [{ ...stackSecret, path }] : [],
  );
}
