/**
 * The step `user.command` runs one of the user's own commands for a consumer. There are five *occasions* for that:
 *
 * | occasion    | commands                           | when                                               |
 * | ----------- | ---------------------------------- | -------------------------------------------------- |
 * | `preflight` | `verify`                           | before the move                                    |
 * | `pause`     | `writers.pause`                    | before the write pause                             |
 * | `verify`    | `verify`                           | after the move, before the writers resume          |
 * | `resume`    | `writers.resume`, in reverse order | once the consumer works on the destination         |
 * | `final`     | `verify`                           | after restarts that follow the writers' resumption |
 *
 * A plan is stored in the journal, which is not trusted with commands. So a step stores only the consumer's name, the occasion
 * and the command's position, and looks the command up in the current arguments when it runs.
 *
 * A command leaves no trace that we could observe, so a resumed run may repeat it. The documentation therefore asks for
 * idempotent commands.
 */
import { z } from "zod";
import { HostUnreachable, isRemovedHostError, MigrationError } from "../../engine/errors";
import { LOCAL_HOST, type Role, type Step } from "../../engine/step";
import type { UserCommand } from "../../host/contract";
import {
  createAlwaysApplyObserver,
  createStepDefiner,
  nameParam,
} from "../../zookeeper/steps/definition/define-step";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isHostDown } from "../down-hosts";
import type { ConsumerArgs } from "../driver";

/** Where the commands are found: the writers' commands are among the consumer's arguments, and `verify` is separate. */
interface CommandSource {
  readonly consumer: ConsumerArgs;
  readonly verify?: readonly UserCommand[];
}

const OCCASIONS = ["pause", "resume", "verify", "preflight", "final"] as const;
type Occasion = (typeof OCCASIONS)[number];

/** Identifies a command. The journal calls the occasion `list`, and `index` is the position among that occasion's commands. */
const positionSchema = z.object({ list: z.enum(OCCASIONS), index: z.int().min(0) });
type CommandPosition = z.output<typeof positionSchema>;

/** How many characters of the expected output the journal keeps. */
const MAX_MATCH_LENGTH = 200;

/** Plans one step for each command of the occasion, in the order in which they run. */
export function commandSteps(source: CommandSource, occasion: Occasion): Step[] {
  return listCommands(source, occasion).map(({ on = LOCAL_HOST }, index) =>
    userCommand.step(source, {
      id: `${formatPurpose(source, occasion)} ${index + 1}`,
      host: on,
      params: { list: occasion, index },
    }),
  );
}

/** `toKeys` reduces a {@link CommandSource} to the name that the journal stores, and `fromKeys` looks it up again. */
const defineCommandStep = createStepDefiner({
  keySchema: z.object({ consumer: nameParam }),
  toKeys: ({ consumer }: CommandSource) => ({ consumer: consumer.name }),
  fromKeys: ({ consumer: name }, args) => ({
    consumer: args.consumer(name),
    verify: args.verifyCommands(name),
  }),
});

export const userCommand = defineCommandStep({
  kind: "user.command",
  // Every kind of step needs a default role. `describe` replaces it with the role of the step's occasion.
  role: "verify",
  // Only `preflight` commands are among the checks that a preview could run. It lists them under this name as not run.
  preview: { name: "your verify commands", runs: "never" },
  params: positionSchema,
  result: z.object({ exitCode: z.int(), expected: z.string().optional(), matched: z.string().optional() }),
  describe: (context) => describeCommand(context, context.params),
  observe: createAlwaysApplyObserver("it succeeded", "not run by this process"),
  async apply(context) {
    const { runtime, consumer, params, log } = context;
    const command = getCommand(context, params);
    try {
      return await runCommand(runtime, command);
    } catch (error) {
      if (params.list === "resume" && (await hasLostHost(runtime, command, error))) {
        // The run ends here until the host is back, and the writers on other hosts must not wait for that.
        const laterCommands = listCommands({ consumer }, "resume").slice(params.index + 1);
        await tryCommands(
          runtime,
          laterCommands.filter(({ on }) => on !== command.on),
          log,
        );
      }
      throw error;
    }
  },
  async undo({ runtime, consumer, params, log }) {
    if (isFirstPause(params)) await resumeAllWriters(runtime, consumer, log);
  },
});

function describeCommand(source: CommandSource, position: CommandPosition) {
  const { list: occasion } = position;
  const role = getRole(occasion);
  const undoCommands = isFirstPause(position) ? listCommands(source, "resume") : [];
  return {
    role,
    action: `${formatPurpose(source, occasion)}: ${getCommand(source, position).run}`,
    undo: undoCommands.length > 0 ? undoCommands.map(({ run }) => run).join("; ") : undefined,
    verifies: role === "verify" ? "your verify command passes" : undefined,
  };
}

function getRole(occasion: Occasion): Role {
  if (occasion === "pause") return "fence";
  if (occasion === "resume") return "resume";
  return "verify";
}

/** @returns what the journal records of the command's success */
async function runCommand(runtime: RuntimeContext, command: UserCommand) {
  // This throws unless the command exits with 0, and its output matches the pattern `expect`.
  const { code, stdout } = await runtime.command(command);
  const { expect } = command;
  if (expect === undefined) return { exitCode: code };
  // Store only the matched part of the output, because the rest may be private.
  const matched = new RegExp(expect).exec(stdout)?.[0] ?? "";
  return { exitCode: code, expected: `/${expect}/`, matched: matched.slice(0, MAX_MATCH_LENGTH) };
}

async function hasLostHost(runtime: RuntimeContext, { on }: UserCommand, error: unknown): Promise<boolean> {
  return on !== undefined && error instanceof HostUnreachable && (await isHostDown(runtime, on));
}

/** Steps are undone in reverse order, so the undo of the first pause runs last and can resume all writers. */
function isFirstPause({ list: occasion, index }: CommandPosition): boolean {
  return occasion === "pause" && index === 0;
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
  const firstFailure = await tryCommands(runtime, listCommands({ consumer }, "resume"), log);
  if (firstFailure) throw firstFailure;
}

/** Runs every command, and logs those that fail. @returns the first failure */
async function tryCommands(
  runtime: RuntimeContext,
  commands: readonly UserCommand[],
  log: (line: string) => void,
): Promise<MigrationError | undefined> {
  let firstFailure: MigrationError | undefined;
  for (const command of commands) {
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
  return firstFailure;
}

function getCommand(source: CommandSource, { list: occasion, index }: CommandPosition): UserCommand {
  const command = listCommands(source, occasion)[index];
  if (command) return command;
  throw new MigrationError(
    "command-removed",
    `${formatPurpose(source, occasion)}: the unfinished run needs command ${index + 1}, which is no longer in the arguments. Put it back, and run the same command.`,
  );
}

function listCommands({ consumer, verify = [] }: CommandSource, occasion: Occasion): readonly UserCommand[] {
  if (occasion === "pause") return consumer.writers?.pause ?? [];
  if (occasion === "resume") return (consumer.writers?.resume ?? []).toReversed();
  return verify;
}

function formatPurpose({ consumer: { name } }: CommandSource, occasion: Occasion): string {
  if (occasion === "pause" || occasion === "resume") return `${occasion} writers of ${name}`;
  if (occasion === "final") return `verify ${name} after its restarts`;
  if (occasion === "preflight") return `verify ${name} before the move`;
  return `verify ${name}`;
}
