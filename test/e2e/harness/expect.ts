/** Assertions for runs of the Pulumi CLI. */
import type { PulumiResult } from "../../lab/pulumi";

/** Returns the CLI's output, or throws if the command failed. */
export function expectSuccess({ code, output }: PulumiResult): string {
  if (code !== 0) throw new Error(`pulumi ended with ${code}:\n${output}`);
  return output;
}

/** Returns the CLI's output. Throws if the command succeeded, timed out or printed a stack trace. */
export function expectRefusal({ code, output }: PulumiResult): string {
  if (code === 0 || code === 124)
    throw new Error(`pulumi ended with ${code}, where it should have refused:\n${output}`);
  if (/\n *at \S+ \(/.test(output)) throw new Error(`pulumi printed a stack trace:\n${output}`);
  return output;
}
