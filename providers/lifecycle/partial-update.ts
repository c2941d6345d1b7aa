/**
 * Keeps a move out of an update that may leave out its repointings. A preview notices that from Pulumi's answers
 * (`components/wiring/repointings.ts`). Without a preview those come after the move, so only the CLI's flags can tell.
 */
import { isMap } from "../../core/arguments/schema-lookup";
import { defineProblem, Refusal } from "../../core/engine/errors";
import { getResourceName, getSelfUrn, type Properties } from "./lifecycle";

/** The command line and the environment of the Pulumi CLI. */
export interface EngineCommand {
  /** Undefined if the CLI's process was not found. */
  readonly argv: readonly string[] | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/**
 * For `create` and `update`, which Pulumi calls only if the migration is selected and has work to do.
 * @throws Refusal if the command's flags are unknown, or may leave out a repointing
 */
export function requireRepointingsIncluded(inputs: Properties, readCommand: () => EngineCommand): void {
  const { consumers, finalized } = inputs;
  const hasConsumers = (isMap(consumers) || Array.isArray(consumers)) && Object.keys(consumers).length > 0;
  if (!hasConsumers || finalized === true) return;
  const command = readCommand();
  const name = getResourceName(getSelfUrn(inputs) ?? "migration");
  if (!command.argv) throw new Refusal([unknownFlagsProblem(name)]);
  if (maySkipDependents(command)) throw new Refusal([partialUpdateProblem(name)]);
}

function maySkipDependents(command: EngineCommand): boolean {
  const has = (name: string, letter?: string) => hasFlag(command, name, letter);
  const isTargeted = has("target", "t") || has("target-replace");
  return has("skip-preview", "f") && (has("exclude") || (isTargeted && !has("target-dependents")));
}

/** A flag may also be set as `PULUMI_OPTION_NAME`, and its letter may follow those of other switches, as in `-yf`. */
export function hasFlag({ argv = [], env }: EngineCommand, name: string, letter?: string): boolean {
  const pattern = new RegExp(`^(?:--${name}(?:=|$)${letter ? `|-[dfjry]*${letter}=?` : ""})(.*)`, "s");
  const variable = env[`PULUMI_OPTION_${name.toUpperCase().replaceAll("-", "_")}`] || undefined;
  const value = argv.flatMap((word) => pattern.exec(word)?.[1] ?? []).at(-1) ?? variable;
  return value !== undefined && !/^(?:0|false)$/i.test(value);
}

const unknownFlagsProblem = defineProblem("update-flags-unknown", (where: string) => ({
  where,
  message:
    "Pulumi's command line cannot be read, so the update may omit repointings and leave consumers paused.",
  fix: "Run pulumi up on a machine that has /proc or ps, such as Linux, macOS or WSL.",
}));

const partialUpdateProblem = defineProblem("partial-update-unreviewed", (where: string) => ({
  where,
  message:
    "with --skip-preview and --target or --exclude, it is unknown whether the update includes the " +
    "repointings, the resources that give each client application the new servers' addresses. Those applications might stay paused.",
  fix: "Run pulumi up without --skip-preview or without those flags, or add --target-dependents to --target. In the Automation API, set targetDependents, and no exclude.",
}));
