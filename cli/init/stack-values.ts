/**
 * Turns what `init` has found and chosen into the values of the stack file, and asks the operator for the commands and
 * settings that are still missing.
 *
 * By default a stack moves the whole ensemble, and forwards the old addresses. Where that is impossible, `choose-strategy.ts`
 * has proposed a move without forwarding, either of the whole ensemble or of one subtree.
 */
import type { PlainObject } from "../../core/configuration/connections";
import { setDefaultAtPath } from "../../core/configuration/stack-keys";
import { toStackOptions, type ChosenMove } from "./choose-strategy";
import type { ChosenTarget } from "./choose-target";
import { chooseTool } from "./choose-tool";
import { groupConsumers, nameConsumerGroups } from "./group-consumers";
import { withHosts, type Machine } from "./machines";
import type { OperatorPrompt } from "./operator";
import { resolveServiceCommands } from "./service-commands";
import type { Source } from "./source";

/** Everything that `init` has found and chosen. */
export interface StackDraft {
  /** The `ssh` section of the stack file. */
  readonly ssh: PlainObject;
  readonly source: Source;
  readonly target: ChosenTarget;
  readonly move: ChosenMove;
}

/** The keys are in the order in which the file lists them. A question without an answer ends up in `operator.problems`. */
export async function buildStackValues(draft: StackDraft, operator: OperatorPrompt) {
  const { ssh, source, move } = draft;
  const options = toStackOptions(move.proposal);
  return {
    active: "target",
    ...(Object.keys(ssh).length > 0 && { ssh }),
    source: await buildSourceSection(source, operator),
    target: await buildTargetSection(draft, operator),
    consumers: await buildConsumersSection(move, operator),
    ...(options && { options }),
  };
}

async function buildSourceSection(source: Source, operator: OperatorPrompt): Promise<PlainObject> {
  return {
    hosts: toHostsConfig(source.machines),
    ...(Object.keys(source.lost).length > 0 && { lost: source.lost }),
    clientPort: source.clientPort,
    ...(await resolveServiceCommands(source, operator, "source")),
  };
}

async function buildTargetSection(
  { target, move }: StackDraft,
  operator: OperatorPrompt,
): Promise<PlainObject> {
  const { machines, running } = target;
  const section = { hosts: toHostsConfig(machines), ...target.settings };
  // Only a move of the whole ensemble restarts the servers of a target that runs already.
  if (!running || copiesOnlySubtrees(move)) return section;
  const commands = await resolveServiceCommands(
    { machines, discovered: running.discovered },
    operator,
    "target",
  );
  return { ...section, ...commands };
}

function copiesOnlySubtrees({ proposal }: ChosenMove): boolean {
  return proposal.kind === "subtree";
}

function forwardsOldAddresses({ proposal }: ChosenMove): boolean {
  return proposal.kind === "whole, forwarded";
}

/** The processes that form one consumer, with its name and what its driver has recognized. */
type ConsumerGroup = ReturnType<typeof nameConsumerGroups<Source["consumers"][number]>>[number];

/** Handles one consumer at a time, because each may have questions for the operator. */
async function buildConsumersSection(move: ChosenMove, operator: OperatorPrompt): Promise<PlainObject> {
  const section: Record<string, PlainObject> = {};
  for (const consumer of nameConsumerGroups(groupConsumers(move.consumers))) {
    const { name, group, recognized } = consumer;
    const { questions = {} } = recognized;
    const settings = await addAnswers(buildDiscoveredSettings(consumer, move), { name, questions }, operator);
    const toolSettings = await askForTool(name, group, operator);
    // `kind` is repeated so that it comes first in the file.
    section[name] = { kind: recognized.args["kind"], ...settings, ...toolSettings };
  }
  return section;
}

/** Returns the settings of a consumer that need no question. */
function buildDiscoveredSettings({ group, recognized, after }: ConsumerGroup, move: ChosenMove): PlainObject {
  const settings: Record<string, unknown> = { ...recognized.args };
  if (!forwardsOldAddresses(move)) Object.assign(settings, recognized.withoutForwarding?.args);
  if (after.length > 0) settings["after"] = after;
  settings[recognized.hostsKey] = toHostsConfig(group.map(({ machine }) => machine));
  return settings;
}

/** Asks a driver's questions. Each is keyed by the dotted path of the setting that it is about. */
async function addAnswers(
  consumer: PlainObject,
  { name, questions }: { readonly name: string; readonly questions: Readonly<Record<string, string>> },
  operator: OperatorPrompt,
): Promise<PlainObject> {
  let completed = consumer;
  for (const [path, question] of Object.entries(questions)) {
    const answer = await operator.askForSetting(`consumers.${name}.${path}`, question);
    const value = /^\d+$/.test(answer) ? Number(answer) : answer;
    completed = setDefaultAtPath(completed, path.split("."), value);
  }
  return completed;
}

/** Returns the settings that name the consumer's command-line tool, which its driver may have found on its hosts. */
function askForTool(
  name: string,
  group: Source["consumers"],
  operator: OperatorPrompt,
): Promise<PlainObject> {
  const machines = group.map(({ machine }) => machine);
  return withHosts(machines, (getHost) => {
    const members = [];
    for (const { machine, recognized } of group) {
      if (recognized.tool) members.push({ host: getHost(machine.name), tool: recognized.tool });
    }
    return chooseTool(name, members, operator);
  });
}

function toHostsConfig(machines: readonly Machine[]): PlainObject {
  return Object.fromEntries(machines.map((machine) => [machine.name, machine.written]));
}
