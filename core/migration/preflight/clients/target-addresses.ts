/**
 * Refuses consumers whose configuration files name a server of an existing target (one that somebody else has installed) while
 * that target serves without their data. A client that lists both ensembles picks a server at random, and would write to either.
 */
import {
  formatFileLocation,
  loadConfigFiles,
  readServerLists,
  type LoadedConfigFile,
} from "../../../consumers/config-files";
import { createServerClassifier } from "../../../consumers/connections";
import { findDownHosts } from "../../../consumers/down-hosts";
import type { ConsumerContext, ConsumerState } from "../../../consumers/driver";
import { getConsumerDriver, type Consumer } from "../../../consumers/drivers";
import { ignoreEditError } from "../../../editors/errors";
import { defineProblem, formatHostList, type Problem } from "../../../engine/errors";
import { activate, advise, OR, repair, restoreNames, SAME_COMMAND } from "../../../engine/remedy";
import { checkEach } from "../../../engine/unknown-answers";
import { buildConsumerContext, listClientHosts } from "../../declared-consumers";
import type { MigrationContext } from "../../state/context";

/** Runs before a move of the whole ensemble takes the target over. Uses the files that the move has read already. */
export async function checkLoadedFilesAvoidTarget(
  context: MigrationContext,
  states: readonly ConsumerState[],
): Promise<Problem[]> {
  const checkConsumer = (consumer: Consumer) => {
    const files = states.find((state) => state.consumer.name === consumer.name)?.files ?? [];
    return checkFiles(buildMoveContext(context, consumer), files);
  };
  return (await Promise.all(context.args.consumers.map(checkConsumer))).flat();
}

/** Runs before the target is handed back to its owner, and reads the files. A host on which that fails is a problem too. */
export async function checkConsumersAvoidTarget(context: MigrationContext): Promise<Problem[]> {
  const checkConsumer = async (consumer: Consumer) => {
    const downHosts = await findDownHosts(
      context.runtime,
      listClientHosts(consumer).map(({ name }) => name),
    );
    if (downHosts.length > 0) return [consumerHostDownProblem(consumer.name, downHosts)];
    const moveContext = buildMoveContext(context, consumer);
    return checkEach(listClientHosts(consumer), `the configuration of ${consumer.name}`, async ({ name }) => {
      const hostContext = { ...moveContext, host: context.runtime.host(name) };
      const files = await getConsumerDriver(consumer).configFiles(hostContext);
      return checkFiles(moveContext, await loadConfigFiles(hostContext, files));
    });
  };
  return (await Promise.all(context.args.consumers.map(checkConsumer))).flat();
}

function buildMoveContext(context: MigrationContext, consumer: Consumer): ConsumerContext<Consumer> {
  return buildConsumerContext(context, consumer, { kind: "move", to: "target" });
}

async function checkFiles(
  context: ConsumerContext<Consumer>,
  files: readonly LoadedConfigFile[],
): Promise<Problem[]> {
  const checkFile = async (file: LoadedConfigFile) => {
    const servers = listNamedServers(file);
    const classifyServers = await createServerClassifier(context.runtime.host(file.host), context, servers);
    const namesTarget = classifyServers(servers).isTo;
    return namesTarget ? [namesTargetProblem(file)] : [];
  };
  return (await Promise.all(files.map(checkFile))).flat();
}

/** A file that is missing, or has no readable list of servers, names none. */
function listNamedServers(file: LoadedConfigFile): string[] {
  const { content } = file;
  if (!content) return [];
  const lists = ignoreEditError(() => readServerLists(file, content));
  return lists ? [...lists.values()].flat() : [];
}

const namesTargetProblem = defineProblem("consumer-names-empty-target", (file: LoadedConfigFile) => ({
  where: formatFileLocation(file),
  message:
    "this file names a server of the target, although the data is on the source. While the target is open without that data, the consumer could write to either.",
  ...advise`Remove the target's servers from the file, restart the consumer, and run ${SAME_COMMAND} again.
    ${OR}If its names lead there, ${restoreNames("change their DNS records back")}.`,
}));

const consumerHostDownProblem = defineProblem(
  "hand-back-consumer-host-down",
  (consumer: string, hosts: readonly string[]) => ({
    where: formatHostList(hosts),
    message: `this host of ${consumer} is down, so its files could not be checked. If they name the target, it could write there once the target is open.`,
    ...advise`Bring ${repair(hosts, "it")} back, and run ${SAME_COMMAND} again. ${OR}To give the host up instead, keep it
      switched off, take it out of the consumer's hosts, and first run ${activate("source")}.`,
  }),
);
