/** Gives the engine what it needs to defer a consumer's host that fails or falls silent. See `Stage.defersSickHosts`. */
import { addAbortSignal } from "node:stream";
import { getConsumerDriver } from "../../consumers/drivers";
import { ask } from "../../engine/ask";
import type { SickHosts } from "../../engine/execution";
import { HostSilent } from "../../engine/silence-watch";
import { getStepConsumer } from "../../engine/step";
import type { Host } from "../../host/contract";
import { pingScript } from "../../host/reachable";
import { giveUpSilentHost, type RuntimeContext } from "../../zookeeper/steps/definition/runtime";

export function createSickHosts(runtime: RuntimeContext): SickHosts<RuntimeContext> {
  return {
    async probe(step) {
      const host = runtime.host(step.host);
      const consumer = runtime.consumer(getStepConsumer(step) ?? "");
      const request = getConsumerDriver(consumer).ping?.({ host, consumer }) ?? host.query(pingScript, {});
      const answer = await ask<unknown>(request);
      return answer.state === "known" || answer.cause === "failed";
    },
    limitRuntime(step, abandoned) {
      const host = (name: string) =>
        name === step.host ? cutOffWhenAbandoned(runtime.host(name), abandoned) : runtime.host(name);
      return { ...runtime, host };
    },
    defer(host, cause) {
      runtime.state.downHosts.add(host);
      if (cause instanceof HostSilent) giveUpSilentHost(runtime, cause);
    },
  };
}

/**
 * Keeps an abandoned step from going on by itself once its host wakes up. The error is no `MigrationError`, so that a step which
 * polls its host does not take it for a reason to try again.
 */
function cutOffWhenAbandoned(host: Host, abandoned: AbortSignal): Host {
  const guard =
    <Args extends unknown[], Result>(request: (...args: Args) => Promise<Result>) =>
    async (...args: Args): Promise<Result> => {
      abandoned.throwIfAborted();
      return request(...args).finally(() => abandoned.throwIfAborted());
    };
  return {
    ...host,
    run: guard(host.run),
    exec: guard(host.exec),
    query: guard(host.query),
    userCommand: guard(host.userCommand),
    readFile: guard(host.readFile),
    writeFile: guard(host.writeFile),
    writeStream: guard(host.writeStream),
    dial: guard(async (port: number, address?: string) => {
      const socket = await host.dial(port, address);
      // Whoever uses the socket has a listener too. This one is for a socket that opens after the abandonment.
      return addAbortSignal(abandoned, socket).on("error", () => undefined);
    }),
  };
}
