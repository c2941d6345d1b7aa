/** Runs `pulumi up` until its provider is blocked at a step of the cutover. `block-provider.cjs` lists the steps. */
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../../core/engine/wait";
import type { PulumiRun, PulumiStack } from "../../lab/pulumi";

const REACH_TIMEOUT_MS = 240_000;

/** @returns the run, a function that resolves once it is blocked, and one that lets it continue */
export function startBlockedUp(
  stack: PulumiStack,
  step: string,
): { run: PulumiRun; waitUntilBlocked: () => Promise<void>; unblock: () => void } {
  const file = join(stack.folder, `reached-${Date.now()}`);
  const env = {
    NODE_OPTIONS: `--require "${join(__dirname, "block-provider.cjs")}"`,
    CUTOVER_STEP: step,
    CUTOVER_STEP_FILE: file,
  };
  const run = stack.start(["up", "--yes", "--skip-preview"], { env });
  const waitUntilBlocked = async () => {
    const observeStep = async () => ({ done: existsSync(file), found: run.output });
    const { done, found } = await waitFor(observeStep, { timeoutMs: REACH_TIMEOUT_MS, everyMs: 10 });
    if (!done) throw new Error(`the cutover was never ${step}:\n${found}`);
  };
  return { run, waitUntilBlocked, unblock: () => rmSync(file) };
}
