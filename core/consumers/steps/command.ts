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
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import type { ConsumerArgs } from "../driver";

/** A consumer and the user's `verify` commands for that consumer. */
interface CommandSubject {
  readonly consumer: ConsumerArgs;
  readonly verify?: readonly UserCommand[];
}

/**
 * The occasions on which commands run. `pause` and `resume` have the writers' commands. The other three all have the
 * user's `verify` commands: `preflight` runs them before the move, `verify` after it, and `final` once more after a
 * rolling change has restarted the consumer.
 */
const OCCASIONS = ["pause", "resume", "verify", "preflight", "final"] as const;
type Occasion = (typeof OCCASIONS)[number];

/** How many characters of the expected output the journal keeps. */
const MAX_MATCH_LENGTH = 200;

const ROLES = {
  pause: "fence",
  resume: "resume",
  verify: "verify",
  preflight: "verify",
  final: "verify",
} as const;

/** One step for each command, in the order in which they run. */
export function commandSteps(subject: CommandSubject, occasion: Occasion): Step[] {
  return listCommands(subject, occasion).map(({ on = LOCAL_HOST }, index) =>
    userCommand.step(subject, {
      id: `${formatPurpose(subject, occasion)} ${index + 1}`,
      host: on,
      params: { list: occasion, index },
    }),
  );
}

const defineCommandStep = createStepDefiner({
  keySchema: z.object({ consumer: nameParam }),
  toKeys: ({ consumer }: CommandSubject) => ({ consumer: consumer.name }),
  fromKeys: ({ consumer }, args) => ({
    consumer: args.consumer(consumer),
    verify: args.verifyCommands(consumer),
  }),
});

export const userCommand = defineCommandStep({
  kind: "user.command",
  role: "verify",
  preview: { name: "your verify commands", runs: "never" },
  // `list` is the occasion, and `index` the position among its commands.
  params: z.object({ list: z.enum(OCCASIONS), index: z.int().min(0) }),
  result: z.object({ exitCode: z.int(), expected: z.string().optional(), matched: z.string().optional() }),
  describe(step) {
    const { list } = step.params;
    const undo = isFirstPause(step.params) ? listCommands(step, "resume") : [];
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
    const matched = (new RegExp(expect).exec(stdout)?.[0] ?? "").slice(0, MAX_MATCH_LENGTH);
    return { exitCode: code, expected: `/${expect}/`, matched };
  },
  async undo({ runtime, consumer, params, log }) {
    if (isFirstPause(params)) await resumeAllWriters(runtime, consumer, log);
  },
});

/** Steps are undone in reverse order, so the undo of the first pause runs last and can resume all writers. */
function isFirstPause({ list, index }: { readonly list: Occasion; readonly index: number }): boolean {
  return list === "pause" && index === 0;
}

/**
 * Continues after a failed command, so that one lost host does not keep the writers on other hosts paused.
 * @throws MigrationError the first failure, after all commands have run
 */
async function resumeAllWriters(
  runtime: RuntimeContext,
  consumer: ConsumerArgs,
  log: (line: string) => void,
): Promise<void> {
  let firstFailure: MigrationError | undefined;
  for (const command of listCommands({ consumer }, "resume")) {
    try {
      await runtime.command(command);
    } catch (error) {
      if (!(error instanceof MigrationError)) throw error;
      if (command.on !== undefined && isRemovedHostError(error, command.on)) {
        log(`not run, ${command.on} was removed from the arguments: ${command.run}`);
      } else {
        log(error.message);
        firstFailure ??= error;
      }
    }
  }
  if (firstFailure) throw firstFailure;
}

function listCommands(
  { consumer: { writers }, verify = [] }: CommandSubject,
  occasion: Occasion,
): readonly UserCommand[] {
  if (occasion === "pause") return writers?.pause ?? [];
  // The writers are resumed in reverse order, as the argument `resume` documents.
  if (occasion === "resume") return (writers?.resume ?? []).toReversed();
  return verify;
}

function getCommand(
  step: CommandSubject & { readonly params: { list: Occasion; index: number } },
): UserCommand {
  const { list, index } = step.params;
  const command = listCommands(step, list)[index];
  if (command) return command;
  throw new MigrationError(
    "command-removed",
    `${formatPurpose(step, list)}: the unfinished run needs command ${index + 1}, which is no longer in the arguments. Put it back, and run the same command.`,
  );
}

function formatPurpose({ consumer: { name } }: CommandSubject, occasion: Occasion): string {
  if (occasion === "pause" || occasion === "resume") return `${occasion} writers of ${name}`;
  if (occasion === "final") return `verify ${name} after its restarts`;
  if (occasion === "preflight") return `verify ${name} before the move`;
  return `verify ${name}`;
}
