/** Summarises the facts that a migration was planned from. The summary is stored with the plan, and its report shows it. Pure. */
import type { Route } from "../../engine/route";
import { countZnodes } from "../../zookeeper/observation/observe";
import { buildConsumerMove, describeConsumer } from "../declared-consumers";
import type { MigrationArgs } from "../inputs/args";
import type { MigrationFacts } from "../preflight/facts";
import { formatClients } from "../preview/review-clients";

/** @returns a text for each of the labels `source`, `znodes` and `clients`, and for each consumer of which something was found */
export function summarizeFacts(
  args: MigrationArgs,
  facts: MigrationFacts,
  route: Route,
): Record<string, string> {
  const { sourceFacts } = facts;
  const clients = formatClients(facts, args, route);
  const summary: Record<string, string> = {
    source: `ZooKeeper ${sourceFacts.version ?? "?"}, leader ${sourceFacts.leader?.name ?? "none"}`,
    znodes: `${countZnodes(sourceFacts)} when this move was planned; clients kept writing, so the copy may have another number`,
    clients: clients.length > 0 ? clients.join("\n") : "none connected",
  };
  for (const state of facts.consumers) {
    const { found } = describeConsumer(buildConsumerMove(args, state, route));
    if (found.length > 0) summary[state.consumer.name] = found.join("\n");
  }
  return summary;
}
