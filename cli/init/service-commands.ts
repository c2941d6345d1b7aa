/**
 * Finds the `start` and `stop` commands that `init` writes for an ensemble that runs already. A server with a
 * supervisor, such as systemd, needs none. For any other, discovery proposes commands from its running process, and the
 * operator is asked where it cannot.
 */
import type { PlainObject } from "../../core/configuration/connections";
import type { ActiveSide } from "../../core/engine/operation";
import type { DiscoveredExisting } from "../../core/zookeeper/discovery/discovered-values";
import { mergeEqualCommands } from "../../core/zookeeper/discovery/missing-commands";
import type { OperatorPrompt } from "./operator";
import type { Source } from "./source";

type Verb = "start" | "stop";
type UnsupervisedServers = NonNullable<DiscoveredExisting["unsupervised"]>;

/** @returns the settings `start` and `stop`, each as one command or as a map by host. Empty if every server has a supervisor */
export async function resolveServiceCommands(
  { machines, discovered }: Pick<Source, "machines" | "discovered">,
  operator: OperatorPrompt,
  side: ActiveSide,
): Promise<PlainObject> {
  const { supervisors = {}, unsupervised = {} } = discovered;
  const hosts = machines.map(({ name }) => name).filter((name) => !supervisors[name]);
  if (hosts.length === 0) return {};

  const settings: Record<string, unknown> = {};
  for (const verb of ["start", "stop"] as const) {
    const commands = await proposeOrAsk(hosts, unsupervised, { verb, side, operator });
    // A single command would also apply to the hosts that have a supervisor.
    settings[verb] =
      hosts.length === machines.length ? mergeEqualCommands(commands) : Object.fromEntries(commands);
  }
  return settings;
}

/** Returns each host with its command. One answer of the operator's serves for all hosts that have no proposal. */
async function proposeOrAsk(
  hosts: readonly string[],
  unsupervised: UnsupervisedServers,
  {
    verb,
    side,
    operator,
  }: { readonly verb: Verb; readonly side: ActiveSide; readonly operator: OperatorPrompt },
): Promise<(readonly [host: string, command: string])[]> {
  const hostsToAskAbout = hosts.filter((host) => proposeCommand(unsupervised, host, verb) === undefined);
  let answer: string | undefined;
  const commands: (readonly [string, string])[] = [];
  for (const host of hosts) {
    let command = proposeCommand(unsupervised, host, verb);
    if (command === undefined) {
      answer ??= await operator.askForSetting(
        `${side}.${verb}`,
        formatQuestion(hostsToAskAbout, unsupervised, { verb, side }),
      );
      command = answer;
    }
    commands.push([host, command]);
  }
  return commands;
}

function proposeCommand(unsupervised: UnsupervisedServers, host: string, verb: Verb): string | undefined {
  const server = unsupervised[host];
  if (server) return server.proposal?.[verb];
  // A stopped server is assumed to be started like the running ones, if those agree.
  const [proposal, ...differing] = new Set(
    Object.values(unsupervised).map((running) => running.proposal?.[verb]),
  );
  return proposal && differing.length === 0 ? proposal : undefined;
}

function formatQuestion(
  hosts: readonly string[],
  unsupervised: UnsupervisedServers,
  { verb, side }: { readonly verb: Verb; readonly side: ActiveSide },
): string {
  const question = `the command that ${verb}s the ${side === "source" ? "old" : "new"} server on ${hosts.join(", ")}, and no other service`;
  const obstacle = hosts.map((host) => unsupervised[host]?.obstacle).find(Boolean);
  return obstacle === undefined ? question : `${question} (it runs in ${obstacle})`;
}
