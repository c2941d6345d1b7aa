/** Reads the configuration of the stack that Pulumi runs, and ends the program if it has mistakes. */
import { readProjectConfig } from "../components/wiring/configured-arguments";
import * as pulumi from "../components/wiring/sdk";
import { throwIfProblems } from "../components/wiring/throw-problems";
import { readConfiguration, type StackConfiguration } from "../core/configuration/configuration";
import { MigrationError } from "../core/engine/errors";
import { checkStackFile } from "./stack-file";

/** @throws RunError with all mistakes in the configuration */
export function loadValidConfiguration(): StackConfiguration {
  // This comes first, because the other problems quote values.
  throwIfProblems(checkStackFile());
  const configuration = readStackConfiguration();
  throwIfProblems(configuration.problems);
  return configuration;
}

function readStackConfiguration(): StackConfiguration {
  try {
    // All keys, not only the known ones: otherwise a misspelt key would be ignored.
    return readConfiguration(readProjectConfig());
  } catch (error) {
    throw error instanceof MigrationError ? new pulumi.RunError(error.message) : error;
  }
}
