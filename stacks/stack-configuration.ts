/** Reads the configuration of the stack that Pulumi runs, and ends the program if it has mistakes. */
import * as pulumi from "../components/wiring/sdk";
import { throwIfProblems } from "../components/wiring/wiring";
import { readConfiguration, type StackConfiguration } from "../core/configuration/configuration";
import { MigrationError } from "../core/engine/errors";
import { checkStackFile } from "./stack-file";

/** @throws RunError with all mistakes in the configuration */
export function loadValidConfiguration(): StackConfiguration {
  const namespace = pulumi.getProject();
  const configuration = readStackConfiguration(namespace);
  throwIfProblems([
    ...checkStackFile(pulumi.getRootDirectory(), pulumi.getStack(), namespace),
    ...configuration.problems,
  ]);
  return configuration;
}

function readStackConfiguration(namespace: string): StackConfiguration {
  // All keys, not only the known ones: otherwise a misspelt key would be ignored.
  const prefix = `${namespace}:`;
  const texts = Object.entries(pulumi.allConfig())
    .filter(([key]) => key.startsWith(prefix))
    .map(([key, value]) => [key.slice(prefix.length), value]);
  try {
    return readConfiguration(Object.fromEntries(texts) as Record<string, string>);
  } catch (error) {
    throw error instanceof MigrationError ? new pulumi.RunError(error.message) : error;
  }
}
