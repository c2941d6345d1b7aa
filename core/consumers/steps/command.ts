/**
 * Runs the user's commands that pause the writers, resume the writers, or verify the application.
 *
 * Only the journal records whether such a command has run, so a resumed run may repeat a command. The documentation
 * therefore asks for idempotent commands.
 */
import { z } from "zod";
import { isRemovedHostError, MigrationError } from "../../engine/errors";
import { LOCAL_HOST, type Step } from "../../engine/step";
import type { UserCommand } from "../../host/contract";
import {
  createAlwaysApplyObserver,
  createStepDefiner,
  nameParam,
} from "../../zookeeper/steps/definition/define-step";
import type { ConsumerArgs } from "../driver";

/** A consumer and the user's `verify` commands for that consumer. */
interface Commands {
  readonly consumer: ConsumerArgs;
  readonly verify?: readonly UserCommand[];
}

/** The lists `preflight` and `final` run the `verify` commands before the move, and after a rolling change. */
const LISTS = ["pause", "resume", "verify", "preflight", "final"] as const;
type CommandList = (typeof LISTS)[number];

const ROLES = {
  pause: "fence",
  resume: "resume",
  verify: "verify",
  preflight: "verify",
  final: "verify",
} as const;

/** One step for each command, in the order in which they run. */
export function commandSteps(subject: Commands, list: CommandList): Step[] {
  return listCommands(subject, list).map(({ on = LOCAL_HOST }, index) =>
    userCommand.step(subject, {
      id: `${formatPurpose(subject, list)} ${index + 1}`,
      host: on,
      params: { list, index },
    }),
  );
}

const defineCommandStep = createStepDefiner({
  names: z.object({ consumer: nameParam }),
  name: ({ consumer }: Commands) => ({ consumer: consumer.name }),
  find: ({ consumer }, args) => ({
    consumer: args.consumer(consumer),
    verify: args.verifyCommands(consumer),
  }),
});

export const userCommand = defineCommandStep({
  kind: "user.command",
  role: "verify",
  preview: { name: "your verify commands", runs: "never" },
  params: z.object({ list: z.enum(LISTS), index: z.int().min(0) }),
  result: z.object({ exitCode: z.int(), expected: z.string().optional(), matched: z.string().optional() }),
  describe(step) {
    const { list, index } = step.params;
    // Steps are undone in reverse order, so the undo of the first pause runs last and can resume all writers.
    const undo = list === "pause" && index === 0 ? listCommands(step, "resume") : [];
    return {
      role: ROLES[list],
      action: `${formatPurpose(step, list)}: ${getCommand(step).run}`,
      undo: undo.length > 0 ? undo.map(({ run }) => run).join("; ") : undefined,
      verifies: ROLES[list] === "verify" ? "your verify command passes" : undefined,
    };
  },
  observe: createAlwaysApplyObserver("it succeeded", "not run by this process"),
  async apply(context) {
    const command = getCommand(context);
    const { code, stdout } = await context.runtime.command(command);
    const { expect } = command;
    if (expect === undefined) return { exitCode: code };
    // Store only the matched part of the output, because the rest may be private.
    const matched = (new RegExp(expect).exec(stdout)?.[0] ?? "").slice(0, 200);
    return { exitCode: code, expected: `/${expect}/`, matched };
  },
  // Continue after a failed command, so that one lost host does not keep the writers on other hosts paused.
  async undo({ runtime, consumer, params, log }) {
    if (params.list !== "pause" || params.index > 0) return;
    const failures: Error[] = [];
    for (const command of listCommands({ consumer }, "resume")) {
      try {
        await runtime.command(command);
      } catch (error) {
        if (!(error instanceof MigrationError)) throw error;
        const isGone = command.on !== undefined && isRemovedHostError(error, command.on);
        log(isGone ? `not run, ${command.on} was removed from the arguments: ${command.run}` : error.message);
        if (!isGone) failures.push(error);
      }
    }
    if (failures[0]) throw failures[0];
  },
});

function listCommands(
  { consumer: { writers }, verify = [] }: Commands,
  list: CommandList,
): readonly UserCommand[] {
  if (list === "pause") return writers?.pause ?? [];
  return list === "resume" ? (writers?.resume ?? []).toReversed() : verify;
}

function getCommand(step: Commands & { readonly params: { list: CommandList; index: number } }): UserCommand {
  const { list, index } = step.params;
  const command = listCommands(step, list)[index];
  if (command) return command;
  throw new MigrationError(
    "command-removed",
    `${formatPurpose(step, list)}: the unfinished run needs command ${index + 1}, which is no longer in the arguments. Put it back, and run the same command.`,
  );
}

function formatPurpose({ consumer: { name } }: Commands, list: CommandList): string {
  if (list === "pause" || list === "resume") return `${list} writers of ${name}`;
  if (list === "final") return `verify ${name} after its restarts`;
  return `verify ${name}${list === "preflight" ? " before the move" : ""}`;
}
