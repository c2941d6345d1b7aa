/**
 * Waits until a started server exposes its metrics. Otherwise the server would silently be missing from dashboards and
 * alerts.
 */
import { z } from "zod";
import type { Observation, Step } from "../../../engine/step";
import { orNotYet, waitFor } from "../../../engine/wait";
import type { Host } from "../../../host/contract";
import { getText } from "../../../host/http";
import type { EnsembleArgs } from "../../config/args";
import { defineInstallStep } from "./define";

export function metricsStep(installed: EnsembleArgs, name: string): Step {
  return metrics.step({ installed }, { id: `metrics ${name}`, host: name, params: {} });
}

export const metrics = defineInstallStep({
  kind: "zk.checkMetrics",
  role: "check",
  preview: { name: "the metrics endpoint", runs: "unlessHostsChange" },
  params: z.object({}),
  describe: ({ installed }) => ({ action: `metrics answer on port ${portOf(installed)}` }),
  observe: ({ host, installed }) => metricsAnswer(host, portOf(installed)),
  async apply({ host, installed }) {
    await waitFor(() => metricsAnswer(host, portOf(installed)), { timeoutMs: 30_000 });
  },
});

function portOf(installed: EnsembleArgs): number {
  if (installed.metrics) return installed.metrics.port;
  throw new Error("a step waits for metrics that the arguments do not ask for");
}

function metricsAnswer(host: Host, port: number): Promise<Observation<never>> {
  return orNotYet(async () => {
    const { status } = await getText({ host, port }, "/metrics");
    return { done: status === 200, found: `HTTP ${status} from port ${port}` };
  });
}
