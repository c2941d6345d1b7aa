/** Keeps a planned restart of the servers from disconnecting a consumer with `stopDuringPause`, which would exit. Changes nothing. */
import { defineProblem, type Problem } from "../../engine/errors";
import { withMigrationRuntime } from "../../migration/session/open";
import { selectConsumerClients } from "../../zookeeper/observation/consumer-clients";
import { observeSource } from "../../zookeeper/steps/rehearsal/choose-follower";
import { toMigrationArgs, type MemberChange } from "./consumer-session";

/** @param change its `members` are the servers that serve now */
export async function checkFragileConsumersStopped(change: MemberChange): Promise<Problem[]> {
  const consumers = change.consumers.filter(
    (consumer) => "stopDuringPause" in consumer && consumer.stopDuringPause,
  );
  if (consumers.length === 0) return [];
  return withMigrationRuntime(toMigrationArgs({ ...change, consumers }), async (runtime) => {
    const { clients } = await observeSource(runtime, runtime.ensemble("target"));
    // A connection whose process could not be found may be the consumer's.
    const unidentified = clients.filter(({ program }) => !program).map(({ peer }) => peer.address);
    const connected = runtime
      .consumerHosts()
      .filter(
        (host) =>
          selectConsumerClients(runtime, host, clients).length > 0 ||
          unidentified.includes(runtime.host(host.host).address),
      );
    return [...Map.groupBy(connected, ({ consumer }) => consumer)].map(([consumer, hosts]) =>
      fragileConsumerProblem(
        consumer,
        hosts.map(({ host }) => host),
      ),
    );
  });
}

const fragileConsumerProblem = defineProblem(
  "restart-disconnects-consumer",
  (consumer: string, hosts: readonly string[]) => ({
    where: `consumers.${consumer}`,
    message: `this change restarts the servers, but ${consumer} is connected from ${hosts.join(", ")}. It has stopDuringPause, so it would exit when it is disconnected.`,
    fix: `Stop ${consumer}, run the same command again, and start it afterwards. If it does survive a disconnection, remove its stopDuringPause.`,
  }),
);
