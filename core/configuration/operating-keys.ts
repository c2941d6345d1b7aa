/**
 * The keys of a stack's configuration with which an operator steers a migration: `active`, `finalized`, `options` and
 * `target.acceptLoss`. The manual and the refusals print `pulumi config set` for them, so every program must obey them. An
 * argument that a program leaves out comes from its key, and one that contradicts its key is refused. Pure.
 */
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { moveOptionsSchema } from "../arguments/move-options";
import { readArguments } from "../arguments/read";
import { isMap } from "../arguments/schema-lookup";
import { formatConfigRemove } from "../engine/commands";
import { defineProblem, type Problem } from "../engine/errors";
import { mapValues } from "../engine/json";
import { parseConfigValue } from "./stack-keys";

/** A project's configuration by key, without the project's name. Maps and lists are JSON, as Pulumi gives them to a program. */
export type ConfigTexts = Readonly<Record<string, string>>;

/** The value that the stack's configuration gives an argument. The resource validates it like any other argument. */
export interface ConfiguredArgument {
  readonly name: string;
  /** As `pulumi config set --path` takes it, such as `options.acceptLoss`. */
  readonly key: string;
  readonly value: unknown;
}

export function listMigrationKeys(texts: ConfigTexts): ConfiguredArgument[] {
  const { active, finalized, options } = mapValues(texts, parseConfigValue);
  const configured = [
    { name: "active", key: "active", value: active },
    { name: "finalized", key: "finalized", value: finalized },
  ];
  if (isMap(options)) {
    for (const name of Object.keys(moveOptionsSchema.shape))
      configured.push({ name, key: `options.${name}`, value: options[name] });
  }
  return configured.filter(({ value }) => value !== undefined);
}

/** Reads only `target.acceptLoss`. A user's own program may keep anything else below the key `target`. */
export function listEnsembleKeys(texts: ConfigTexts): ConfiguredArgument[] {
  const target = parseConfigValue(texts["target"] ?? "");
  if (!isMap(target) || target["acceptLoss"] === undefined) return [];
  return [{ name: "acceptLoss", key: "target.acceptLoss", value: target["acceptLoss"] }];
}

const optionsKeySchema = z.strictObject({ options: moveOptionsSchema.optional() });

/** Reports an option that would silently be ignored, because it is misspelt or was set without `--path`. */
export function checkOptionsKey(texts: ConfigTexts): Problem[] {
  const entries = Object.entries(texts).filter(([key]) => key === "options" || key.startsWith("options."));
  const read = readArguments(optionsKeySchema, mapValues(Object.fromEntries(entries), parseConfigValue));
  return "problems" in read ? read.problems : [];
}

/** @param written the value of the argument in the program */
export function checkArgumentAgrees(
  resource: string,
  configured: ConfiguredArgument,
  written: unknown,
): Problem[] {
  if (isDeepStrictEqual(written, configured.value)) return [];
  return [contradictionProblem(resource, configured, written)];
}

const contradictionProblem = defineProblem(
  "argument-contradicts-configuration",
  (resource: string, { name, key, value }: ConfiguredArgument, written: unknown) => ({
    where: `${resource}: ${name}`,
    message: `the stack's configuration sets ${key} to ${formatValue(value)}, but the program passes ${formatValue(written)}.`,
    fix:
      `To follow the configuration, make the program pass on the value of ${key}. ` +
      `If the key is outdated, or meant for another migration in this program, run: ${formatConfigRemove(key)}`,
  }),
);

/** A map is not shown, because `strategy` may hold passwords. */
function formatValue(value: unknown): string {
  if (value === undefined) return "nothing";
  return isMap(value) ? "a map of its own" : JSON.stringify(value);
}
