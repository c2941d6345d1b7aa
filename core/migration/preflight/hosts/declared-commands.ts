/** Lists the commands in a migration's arguments that a move may run, once for each host that runs them. Pure. */
import { getConsumerDeclaration } from "../../../consumers/drivers";
import type { ActiveSide } from "../../../engine/operation";
import type { UserCommand } from "../../../host/contract";
import { getWrittenCommand } from "../../../zookeeper/config/args";
import type { Supervisor } from "../../../zookeeper/config/supervisor-schema";
import { isManaged } from "../../../zookeeper/config/target";
import type { NamedCommand } from "../../../zookeeper/discovery/root-programs";
import { toEnsemble } from "../../../zookeeper/server/build-ensemble";
import type { EitherEnsemble, MigrationArgs } from "../../inputs/args";
import { requestsWholeEnsemble } from "../../inputs/route";

export interface DeclaredCommand extends NamedCommand {
  /** The last part of `where`, such as the `stop` of `source.stop`. Absent for a `verify` command, which is named by its consumer. */
  readonly argumentName?: string;
  /** The supervisor that the command was derived from, if the user has not written it. It must still know the server. */
  readonly supervisor?: Supervisor;
}

export function listDeclaredCommands(args: MigrationArgs): DeclaredCommand[] {
  // A rollback must not depend on the target's hosts, and a partial move never runs the target's commands.
  const needsTarget = args.active === "target" && requestsWholeEnsemble(args);
  return [
    ...listServerCommands("source", args.source),
    ...(needsTarget ? listServerCommands("target", args.target) : []),
    ...args.consumers.flatMap(listConsumerCommands),
    ...listVerifyCommands(args.verify),
  ];
}

/** Only an existing ensemble has commands from the user. A managed one is started and stopped with ours. */
function listServerCommands(side: ActiveSide, ensemble: EitherEnsemble): DeclaredCommand[] {
  if (isManaged(ensemble)) return [];
  const { servers, getCommands } = toEnsemble(side, ensemble);
  const toCommand = (argumentName: "start" | "stop", host: string): DeclaredCommand => ({
    where: `${side}.${argumentName}`,
    argumentName,
    run: getCommands(host)[argumentName],
    on: host,
  });
  const starts = servers.map(({ name }) => {
    const command = toCommand("start", name);
    const isWrittenByUser = Boolean(getWrittenCommand(ensemble.start, name));
    return isWrittenByUser ? command : { ...command, supervisor: ensemble.supervisors?.[name] };
  });
  const stops = servers.map(({ name }) => toCommand("stop", name));
  return [...starts, ...stops];
}

function listConsumerCommands(consumer: MigrationArgs["consumers"][number]): DeclaredCommand[] {
  const { commands } = getConsumerDeclaration(consumer);
  return Object.entries(commands).flatMap(([path, list]) => {
    const where = `consumers.${consumer.name}.${path}`;
    const argumentName = path.split(".").at(-1);
    return list.map(({ run, on }) => ({ where, argumentName, run, on }));
  });
}

function listVerifyCommands(
  commandsByConsumer: Readonly<Record<string, readonly UserCommand[]>>,
): DeclaredCommand[] {
  return Object.entries(commandsByConsumer).flatMap(([consumer, list]) =>
    list.map(({ run, on }) => ({ where: `verify.${consumer}`, run, on })),
  );
}
