/** Extracts the arguments that a consumer's schema marks as hosts, commands, accepted losses or stack secrets. */
import { z } from "zod";
import { toPerHostCommands } from "../arguments/hosts";
import { getFieldMetadata, isMap, resolveSchema, type FieldMetadata } from "../arguments/schema-lookup";
import type { Hosts, UserCommand } from "../host/contract";

interface Field extends FieldMetadata {
  /** The path of the argument, such as `["writers", "pause"]`. */
  readonly path: readonly string[];
  readonly value: unknown;
}

function listFields(schema: unknown, value: unknown, path: readonly string[] = []): Field[] {
  const [about, inner] = [getFieldMetadata(schema), resolveSchema(schema, value)];
  if (about.mark || !(inner instanceof z.ZodObject)) return [{ ...about, path, value }];
  return Object.entries(inner.shape).flatMap(([key, field]) =>
    listFields(field, isMap(value) ? value[key] : undefined, [...path, key]),
  );
}

export interface ConsumerDeclaration {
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

export function extractConsumerDeclaration(schema: z.ZodType, args: unknown): ConsumerDeclaration {
  const fields = listFields(schema, args);
  const selectFieldsWithMark = (mark: FieldMetadata["mark"]) =>
    fields.filter((field) => field.mark === mark && field.value);
  const hosts = Object.assign({}, ...selectFieldsWithMark("hosts").map(({ value }) => value)) as Hosts;
  const commands = selectFieldsWithMark("command").map(({ path, value }) => [
    path.join("."),
    typeof value === "string" ? toPerHostCommands(hosts, value) : (value as UserCommand[]),
  ]);
  const choices = fields.filter(({ mark = "acceptsLoss", secret }) => mark === "acceptsLoss" && !secret);
  return {
    hosts,
    choices: indexByPath(choices),
    places: indexByPath(choices.filter(({ namesFiles }) => namesFiles)),
    commands: Object.fromEntries(commands) as ConsumerDeclaration["commands"],
    accepted: selectFieldsWithMark("acceptsLoss").map(({ path }) => path.join(".")),
  };
}

function indexByPath(fields: readonly Field[]): Record<string, unknown> {
  return Object.fromEntries(fields.map(({ path, value }) => [path.join("."), value]));
}

/**
 * Lists the stack secrets that apply to every consumer with this schema, each with the path of the argument that it
 * fills.
 */
export function listStackSecrets(schema: z.ZodType) {
  return listFields(schema, undefined).flatMap(({ stackSecret, path }) =>
    stackSecret ? [{ ...stackSecret, path }] : [],
  );
}
