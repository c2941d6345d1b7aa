/** Checks how a run of the CLI ended. */
import type { PulumiResult } from "../../lab/pulumi";

/** Returns what the CLI printed. Throws if it failed. */
export function ended({ code, output }: PulumiResult): string {
  if (code !== 0) throw new Error(`pulumi ended with ${code}:\n${output}`);
  return output;
}

/** Returns what the CLI printed. Throws unless it refused by itself, with a message for people and no stack trace. */
export function refused({ code, output }: PulumiResult): string {
  if (code === 0 || code === 124)
    throw new Error(`pulumi ended with ${code}, where it should have refused:\n${output}`);
  if (/\n *at \S+ \(/.test(output)) throw new Error(`pulumi printed a stack trace:\n${output}`);
  return output;
}

/** `--target` options for only a part of the migration. */
export function only(...types: ("ZooKeeperEnsemble" | "ZkDataMigration")[]): string[] {
  return ["ZooKeeperMigration", ...types].flatMap((type) => ["--target", `**:${type}::**`]);
}
