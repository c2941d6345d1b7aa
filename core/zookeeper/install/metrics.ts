/**
 * Waits until a started server serves its metrics. Otherwise dashboards and alerts would miss it, and nobody would
 * notice.
 */
import type { Observation, Step } from "../../engine/step";
import { orNotYet, waitFor } from "../../engine/wait";
import { defineStep } from "../define-step";
import type { Endpoint } from "../../transports/contract";
import { getText } from "../../transports/http";

interface Args {
  readonly port: number;
}

export function metricsStep(name: string, port: number): Step {
  return metrics.step({
    id: `metrics ${name}`,
    host: name,
    args: { port },
    says: `metrics answer on port ${port}`,
  });
}

export const metrics = defineStep<Args>({
  kind: "zk.metrics",
  observe: ({ host, args }) => metricsAnswer({ host, port: args.port }),
  async apply({ host, args }) {
    await waitFor(() => metricsAnswer({ host, port: args.port }), { timeoutMs: 30_000 });
  },
});

function metricsAnswer(metrics: Endpoint): Promise<Observation<never>> {
  return orNotYet(async () => {
    const { status } = await getText(metrics, "/metrics");
    return { done: status === 200, found: `HTTP ${status} from port ${metrics.port}` };
  });
}
