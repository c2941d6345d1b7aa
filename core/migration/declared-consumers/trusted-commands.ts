/**
 * Refuses a consumer's commands if they would make root run a program that another user can change. The check asks the
 * hosts, so this process remembers the commands that have passed, and need not check them again during the write pause.
 */
import type { Consumer } from "../../consumers/drivers";
import { defineProblem, formatHostList, requireNoProblems } from "../../engine/errors";
import { advise, repair, SAME_COMMAND } from "../../engine/remedy";
import type { Plan } from "../../engine/step";
import { checkRootPrograms, type NamedCommand } from "../../zookeeper/discovery/root-programs";
import { fingerprintConsumerCommands, listConsumerCommands } from "../inputs/consumer-commands";
import type { MigrationContext } from "../state/context";

/**
 * Checks all commands that the arguments give for the consumer.
 * @param options.skipsAlreadyChecked whether to skip the commands that have passed before in this process
 * @throws Refusal if a program in one of the commands is not trustworthy
 */
export async function requireTrustedCommands(
  { runtime, args }: Pick<MigrationContext, "runtime" | "args">,
  consumer: Consumer,
  { skipsAlreadyChecked }: { readonly skipsAlreadyChecked: boolean },
): Promise<void> {
  const { trustedCommands } = runtime.state;
  const toKey = (command: NamedCommand) => toCommandKey(runtime.migration, command);
  const isUnchecked = (command: NamedCommand) => !trustedCommands.has(toKey(command));
  const onCommandPassed = (command: NamedCommand) => trustedCommands.add(toKey(command));

  const commands = listConsumerCommands(args, consumer);
  const commandsToCheck = skipsAlreadyChecked ? commands.filter(isUnchecked) : commands;
  requireNoProblems(await checkRootPrograms(runtime, commandsToCheck, onCommandPassed));
}

function toCommandKey(migration: string, { on, run }: NamedCommand): string {
  return JSON.stringify([migration, on, run]);
}

/**
 * Checks a consumer's commands before its repointing is resumed, because the steps run those of the current arguments.
 * @throws Refusal as {@link requireTrustedCommands} does, or if the commands were edited and one of their hosts is down. That
 *   host may return during the run, and would then run them unchecked
 */
export async function requireResumedCommandsTrusted(
  { runtime, args }: Pick<MigrationContext, "runtime" | "args">,
  consumer: Consumer,
  plan: Plan,
): Promise<void> {
  await requireTrustedCommands({ runtime, args }, consumer, { skipsAlreadyChecked: true });
  const wereEdited = fingerprintConsumerCommands(args) !== plan.commands;
  if (!wereEdited) return;
  const unchecked = listConsumerCommands(args, consumer).filter(
    (command) => !runtime.state.trustedCommands.has(toCommandKey(runtime.migration, command)),
  );
  const downHosts = runtime.hostNames.filter((name) => unchecked.some(({ on }) => on === name));
  if (downHosts.length > 0) requireNoProblems([uncheckedCommandsProblem(consumer.name, downHosts)]);
}

const uncheckedCommandsProblem = defineProblem(
  "edited-commands-unchecked",
  (consumer: string, downHosts: readonly string[]) => ({
    where: `consumers.${consumer}`,
    message: `the edited commands cannot be checked on ${formatHostList(downHosts)}, which cannot be reached, and the interrupted repointing might run them there as root.`,
    ...advise`Bring ${repair(downHosts, "what is down")} back, and run ${SAME_COMMAND} again. Or restore the consumers' commands with
      which the repointing began, or take the host out of the arguments.`,
  }),
);

/**
 * Checks the consumers' commands again if the user has edited them since the move was planned. Call this before a move
 * is resumed or undone, because its steps run the commands of the current arguments.
 *
 * If nothing was edited, no host is asked, so this check cannot keep a recovery from ending the write pause.
 * @throws Refusal as {@link requireTrustedCommands} does
 */
export async function requireEditedCommandsTrusted(context: MigrationContext): Promise<void> {
  const { args, history } = context;
  const move = history.pendingMove ?? history.undoableMove;
  if (!move) return;
  // A plan's `commands` is the fingerprint of the commands that were checked when it was made.
  const areCommandsUnchanged = move.plan.commands === fingerprintConsumerCommands(args);
  if (areCommandsUnchanged) return;
  await Promise.all(
    args.consumers.map((consumer) =>
      requireTrustedCommands(context, consumer, { skipsAlreadyChecked: true }),
    ),
  );
}
