/**
 * `npm run bench -- follow --rate max`: compares the peak transaction rates of the source and the relay.
 *
 * On hosts of their own, the two ensembles would not share processors. So we measure one after the other: the source
 * writes a backlog after the seed was copied, and is idle while the relay replays the backlog. The relay's time includes
 * the comparison of the logs.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { ensureEnsemble } from "../../core/operations/ensemble/ensure";
import { moveData } from "../../core/operations/migration/move";
import { replicate } from "../../core/zookeeper/steps/cutover/replicate";
import type { Lab } from "../lab/lab";
import { parseMigration } from "../unit/inputs";
import { startClient } from "./clients";
import { addSshLatency } from "./latency-proxy";
import { printVerdict } from "./measurements";
import { withLiveLab } from "./live-lab";

const FLOOD_MS = 30_000;
const MIN_RATE_RATIO = 0.8;

export interface RateOptions {
  /** Whether sessions come and go beside the flood. */
  readonly sessions?: boolean;
  /** In milliseconds. */
  readonly roundTrip: number;
}

export function benchRelayRate({ sessions = false, roundTrip }: RateOptions): Promise<void> {
  return withLiveLab(20_000, async (lab, written) => {
    const link = roundTrip > 0 ? await addSshLatency(written, roundTrip) : undefined;
    const args = parseMigration(written);
    const caller = { log: console.log, show: () => undefined };
    await ensureEnsemble(args.target, caller);
    const { handler } = replicate;
    const apply = handler.apply.bind(handler);
    const measured = { transactions: 0, source: 0, relay: 0 };
    handler.apply = async (context) => {
      Object.assign(measured, await floodSourceAndMeasureRate(lab, sessions));
      const began = performance.now();
      await apply(context);
      measured.relay = (1000 * measured.transactions) / (performance.now() - began);
    };
    await moveData(args, "target", caller).finally(() => link?.close());
    const { transactions, source, relay } = measured;
    console.log(
      `${transactions} transactions: the source took ${source.toFixed(0)} a second, the relay ${relay.toFixed(0)}`,
    );
    if (
      !printVerdict(
        "relay to source",
        (relay / source).toFixed(2),
        relay / source >= MIN_RATE_RATIO,
        `at least ${MIN_RATE_RATIO}`,
      )
    )
      process.exitCode = 1;
  });
}

/** Floods the source with writes and returns their number and rate. The rate includes JIT warm-up, like the relay's. */
async function floodSourceAndMeasureRate(
  lab: Lab,
  hasSessions: boolean,
): Promise<{ transactions: number; source: number }> {
  const kinds = hasSessions ? (["flood", "registry"] as const) : (["flood"] as const);
  const ends = await Promise.all(kinds.map((kind) => startClient(kind, lab.oldEnsemble)));
  const began = performance.now();
  await sleep(FLOOD_MS);
  const counts = (await Promise.all(ends.map((end) => end()))).map(({ acknowledged }) => acknowledged);
  console.log(kinds.map((kind, index) => `${kind}: ${counts[index]} transactions`).join(", "));
  const acknowledged = counts.reduce((sum, count) => sum + count);
  return { transactions: acknowledged, source: (1000 * acknowledged) / (performance.now() - began) };
}
