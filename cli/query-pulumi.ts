/** Reads a stack's state or configuration through the Pulumi CLI. */
import { runPulumi } from "../core/configuration/run-pulumi";
import { MigrationError } from "../core/engine/errors";

/**
 * @param stack the stack's name; defaults to the selected stack
 * @returns the command's standard output
 * @throws MigrationError if the CLI is missing or fails
 */
export function queryPulumi(command: readonly string[], stack: string | undefined): string {
  const args = [...command, ...(stack === undefined ? [] : ["--stack", stack])];
  const { error, status, stdout, stderr } = runPulumi(args, { maxBuffer: 2 ** 30 });
  if (error)
    throw new MigrationError(
      "pulumi-cli-missing",
      `pulumi: ${error.message}. Install the Pulumi CLI, and run this in the project's directory.`,
    );
  if (status !== 0)
    throw new MigrationError(
      "stack-export-failed",
      `pulumi ${args.join(" ")}: ${stderr.trim()}\nThe stack cannot be read. Check that you are in the project's directory, ` +
        "are logged in to Pulumi, and have selected a stack or named it with --stack.",
    );
  return stdout;
}
