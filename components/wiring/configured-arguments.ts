/**
 * Lets a few keys of the stack's configuration, such as `active`, set the arguments of a resource in any program. A key
 * fills in an argument that the program omits, and must not contradict one that it passes.
 * `core/configuration/operating-keys.ts` lists the keys.
 */
import {
  checkArgumentAgrees,
  type ConfigTexts,
  type ConfiguredArgument,
} from "../../core/configuration/operating-keys";
import { selectProjectKeys } from "../../core/configuration/stack-keys";
import type { Problem } from "../../core/engine/errors";
import { readOutput } from "./deferred";
import * as pulumi from "./sdk";

/** Returns the keys of the running project, and not those of providers such as `aws:region`. */
export function readProjectConfig(): ConfigTexts {
  return selectProjectKeys(pulumi.allConfig(), pulumi.getProject());
}

/** Fills in the arguments that the program has left out. */
export function addConfiguredArguments<Args extends object>(
  programArgs: Args,
  configured: readonly ConfiguredArgument[],
): Args {
  const missing = configured.filter(({ name }) => Reflect.get(programArgs, name) === undefined);
  return { ...programArgs, ...Object.fromEntries(missing.map(({ name, value }) => [name, value])) };
}

/** Reports each argument that contradicts its key. An argument that a preview does not know is checked in the update. */
export async function checkConfiguredArguments(
  resourceName: string,
  programArgs: object,
  configured: readonly ConfiguredArgument[],
): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const argument of configured) {
    const input: unknown = Reflect.get(programArgs, argument.name);
    if (input === undefined) continue;
    const value = await readOutput(pulumi.output(input));
    if (!pulumi.containsUnknowns(value)) problems.push(...checkArgumentAgrees(resourceName, argument, value));
  }
  return problems;
}
