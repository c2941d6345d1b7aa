/**
 * Checks and describes what it means for the consumers if ZooKeeper restarts on *older data*, and so forgets writes
 * that it has acknowledged. That happens in a rollback without the target's files, and when a managed ensemble has lost
 * its newest data.
 */
import type { ConsumerArgs } from "../../../consumers/driver";
import { getConsumerDriver, type Consumer } from "../../../consumers/drivers";
import type { Problem } from "../../../engine/errors";
import type { ActiveSide } from "../../../engine/operation";
import type { Row } from "../../../report/model";
import { buildConsumerContext } from "../../declared-consumers";
import type { MigrationContext } from "../../state/context";
import { isReachingDataByForwarding } from "../../state/state-table";

/**
 * Lists the consumers that may have used the active side, whose writes are about to be lost. The others have nothing to
 * lose.
 */
export function listConsumersThatUsed(
  { args, history }: MigrationContext,
  activeSide: ActiveSide,
): Consumer[] {
  return args.consumers.filter(({ name }) => {
    const placement = history.getPlacement(name);
    const worksThere = placement.on === activeSide;
    // An interrupted repointing may already have started the consumer's servers on its destination.
    const mayHaveStartedThere = placement.perhapsOn === activeSide;
    // A forwarded consumer still has the other side's addresses, but the forwarding always leads to the active side.
    const isForwardedThere = isReachingDataByForwarding(history.getConsumerState(name));
    return worksThere || mayHaveStartedThere || isForwardedThere;
  });
}

/**
 * Some consumers would damage their own data if ZooKeeper went back in time, and their drivers have a procedure that
 * prevents this. Refuses if such a procedure cannot be carried out.
 */
export async function checkConsumersReadyForOlderData(
  context: MigrationContext,
  consumers: readonly Consumer[],
  to: ActiveSide,
): Promise<Problem[]> {
  const checks = consumers.map(async (consumer) => {
    const procedure = getConsumerDriver(consumer).olderData?.procedure;
    return procedure ? procedure.check(buildConsumerContext(context, consumer, { kind: "move", to })) : [];
  });
  return (await Promise.all(checks)).flat();
}

const SESSIONS_END =
  "every session ends, with its ephemerals and locks. Versions and sequence numbers repeat, so fencing tokens built on them are void";
const GENERAL_ADVICE =
  "may remember what ZooKeeper has lost. Restart it, and compare its state with ZooKeeper's";
const UNDECLARED_CLICKHOUSE_WARNING =
  "a ClickHouse that is not declared as a consumer loses inserts unless its tables are detached first";

/**
 * Returns the rows that the preview shows, each a label and a text.
 * @param data a text that says what the ensemble continues with, and what is lost
 */
export function describeOlderData(data: string, consumers: readonly ConsumerArgs[]): Row[] {
  const adviceRows: Row[] = [];
  // This warning precedes the consumers' own warnings, because it is about a loss of data, and the prompt that asks the
  // operator to confirm may show only the first warning.
  const warningRows: Row[] = [["Warning", UNDECLARED_CLICKHOUSE_WARNING]];
  for (const consumer of consumers) {
    const { olderData } = getConsumerDriver(consumer);
    adviceRows.push(["Afterwards", `${consumer.name}: ${olderData?.advice ?? GENERAL_ADVICE}`]);
    if (olderData?.warning) warningRows.push(["Warning", `${consumer.name}: ${olderData.warning}`]);
  }
  return [["Older data", data], ["Sessions", SESSIONS_END], ...adviceRows, ...warningRows];
}
