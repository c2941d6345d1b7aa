/**
 * Lets a standby prove that its cutover could begin (`operations/migration/trial.ts`). It arms the fences on the hosts of `from`,
 * prepares an attempt as the real cutover does, and releases the fences again. No server is frozen.
 */
import { runUntilEnough } from "../../../engine/enough";
import type { Ensemble } from "../../server/ensemble";
import { releaseFence } from "../../server/fence/fence";
import { replaceFence } from "../fence/arm";
import { EnsembleFence, STRAGGLER_TIMEOUT_MS } from "../fence/ensemble-fence";
import { prepareAttempt, type AttemptOptions } from "./prepare-attempt";

/** @throws MigrationError if the cutover would not begin */
export async function tryCutover(
  from: Ensemble,
  options: Omit<AttemptOptions, "fence" | "abortedMs">,
): Promise<void> {
  const graceMs = STRAGGLER_TIMEOUT_MS.serving;
  // Arm every server that can be armed: no subset counts as enough to stop waiting for the others.
  const { results } = await runUntilEnough(from.servers, replaceFence, { isEnough: () => false, graceMs });
  const fence = new EnsembleFence(
    from,
    Object.fromEntries([...results].map(([{ name }, armed]) => [name, armed])),
  );
  try {
    await prepareAttempt({ ...options, fence, abortedMs: [] });
  } finally {
    await fence.run(fence.names, ({ endpoint }, attempt) => releaseFence(endpoint, attempt), { graceMs });
  }
}
