/** What a sequence needs from the hosts and from Pulumi, and how its commands use that. Independent of the model. */
import type { ActiveSide } from "../../../../core/engine/operation";
import type { Advice } from "../../../../core/engine/remedy";
import type { Level } from "../../../../core/zookeeper/observation/verify-serving";
import { listLossOffers } from "../../../loss-tokens";
import { applyEdits, listTokens, type Configuration } from "./configuration";
import { isEvent, type Command, type Event } from "./sequence";

/** Called at each crash point of a command. Returns the event that happens there, if any. */
export type Interrupter = (point: string) => Event | undefined;

export interface Outcome {
  readonly end: "succeeded" | "failed" | "killed";
  /** The error that the user sees, or an empty string. */
  readonly error: string;
  /** The advice in that error. Only the model has it, because Pulumi passes on nothing but text. */
  readonly advice?: readonly Advice[];
  /** The resources that were created, updated or deleted, or in a preview would be. */
  readonly changed: readonly string[];
  /** What each resource has printed. */
  readonly output: Readonly<Record<string, string>>;
}

export interface UpRequest {
  readonly configuration: Configuration;
  readonly refresh?: boolean;
  readonly replace?: string;
  /** Whether the preview does not know the target's addresses, as when the same update changes its machines. */
  readonly hasUnknownAddresses?: boolean;
}

export interface Driver {
  preview(request: UpRequest): Promise<Outcome>;
  up(request: UpRequest, interrupt?: Interrupter): Promise<Outcome>;
  destroy(interrupt?: Interrupter): Promise<Outcome>;
  /** Resolves once the standby is ready, and leaves it running. */
  startStandby(interrupt?: Interrupter): Promise<Outcome>;
  stopStandby(): Promise<void>;
  discardStandby(interrupt?: Interrupter): Promise<Outcome>;
  recoverWrites(interrupt?: Interrupter): Promise<Outcome>;
  /** Absent if the driver has real processes, which need no turn. */
  recoverInBackground?(): Promise<void>;
  status(): Promise<{ readonly level: Level; readonly text: string }>;
  /** Returns the stack's output `activeSide`. */
  readActiveSide(): Promise<ActiveSide | undefined>;
  loseState(): Promise<void>;
  /** @param args see `second` in `sequence.ts` */
  runSecondStack(
    configuration: Configuration,
    args: readonly string[],
    interrupt?: Interrupter,
  ): Promise<Outcome>;
  inject(event: Event): Promise<void>;
}

export interface CommandResult {
  /** The stack's configuration afterwards. */
  readonly configuration: Configuration;
  readonly preview?: Outcome;
  /** Absent if nothing was run that may change a host. */
  readonly outcome?: Outcome;
  /** Set instead of the others for a command of the second stack. */
  readonly second?: Outcome;
}

/** Runs a command other than `recover`. The operator takes back an edit that is only previewed, or whose preview fails. */
export async function performCommand(
  driver: Driver,
  command: Command,
  { configuration, interrupt }: { readonly configuration: Configuration; readonly interrupt?: Interrupter },
): Promise<CommandResult> {
  const { name, args } = command;
  if (name === "up" || name === "preview") {
    const edited = {
      configuration: applyEdits(configuration, args),
      refresh: args.includes("--refresh"),
      hasUnknownAddresses: args.includes("--unknown"),
      replace: args.find((arg) => arg.startsWith("--replace="))?.split("=")[1],
    };
    const adopted = await previewWithTakeover(driver, edited);
    // An operator who names a backup means to restore it. A backup that has merely stayed in the configuration gets no token.
    const asksForRestore = args.some((arg) => arg.startsWith("restoreFrom="));
    const acceptsLosses =
      args.includes("acceptLoss=shown") ||
      (asksForRestore && listErrorCodes(adopted.preview.error).includes("restore-loses-writes"));
    const request = acceptsLosses
      ? await acceptShownLosses(driver, adopted.request, configuration)
      : adopted.request;
    const preview = acceptsLosses ? await driver.preview(request) : adopted.preview;
    if (name === "preview" || preview.end !== "succeeded") return { configuration, preview };
    const outcome = await driver.up(request, interrupt);
    const isApplied =
      request.configuration.isApplied ||
      (outcome.end === "succeeded" && !hasPostponedEdit(request.configuration, outcome)) ||
      (await hasOnlyInstalled(driver, outcome));
    return { configuration: { ...request.configuration, isApplied }, preview, outcome };
  }
  if (name === "destroy") return { configuration, outcome: await driver.destroy(interrupt) };
  if (name === "standby") {
    const outcome = await driver.startStandby(interrupt);
    if (!args.includes("--keep")) await driver.stopStandby();
    return { configuration, outcome };
  }
  if (name === "discard-standby") return { configuration, outcome: await driver.discardStandby(interrupt) };
  if (name === "recover-writes") return { configuration, outcome: await driver.recoverWrites(interrupt) };
  if (name === "second")
    return { configuration, second: await driver.runSecondStack(configuration, args, interrupt) };
  if (name === "recover-in-background") await driver.recoverInBackground?.();
  if (name === "stop-standby") await driver.stopStandby();
  if (name === "lose-state") await driver.loseState();
  if (isEvent(command)) await driver.inject(command);
  return { configuration };
}

/**
 * After a lost state, a replacement or a create that was killed at its very end, the ensemble belongs to a resource that the
 * state lacks. The operator sets the `takeOverFrom` that the preview names.
 */
async function previewWithTakeover(driver: Driver, request: UpRequest) {
  const preview = await driver.preview(request);
  const takeOverFrom = /takeOverFrom: (\S+@\w+)/.exec(preview.error)?.[1];
  if (takeOverFrom === undefined) return { request, preview };
  const adopting = { ...request, configuration: { ...request.configuration, takeOverFrom } };
  return { request: adopting, preview: await driver.preview(adopting) };
}

/** Adds the tokens that previews print, until no new one appears. Only `status` prints one for an ensemble that serves. */
async function acceptShownLosses(
  driver: Driver,
  request: UpRequest,
  previous: Configuration,
): Promise<UpRequest> {
  let { configuration } = request;
  for (let count = 0; count < MAX_LOSSES; count++) {
    const { error, output } = await driver.preview({ ...request, configuration });
    const status = previous.hasSource || error ? "" : (await driver.status()).text;
    const edits = listLossOffers([error, ...Object.values(output), status].join("\n"))
      .filter(({ token }) => !listTokens(configuration).includes(token))
      .map(({ setting, token }) => `${setting}=${token}`);
    if (edits.length === 0) break;
    configuration = { ...applyEdits(configuration, edits), previous };
  }
  return { ...request, configuration };
}

const MAX_LOSSES = 3;

/** Whether an `up` has succeeded without applying its change of the heap. */
function hasPostponedEdit({ heap, previous }: Configuration, { output }: Outcome): boolean {
  return heap !== previous?.heap && output["ensemble"]?.includes("postponed: ") === true;
}

/** Whether the first `up` of a stack has stopped after the ensemble. Its hosts are then the ones to go back to. */
async function hasOnlyInstalled(driver: Driver, { changed }: Outcome): Promise<boolean> {
  return changed.slice(0, -1).includes("ensemble") && (await driver.readActiveSide()) === undefined;
}

/** Lists the error codes in a message, each once, the innermost first. */
export function listErrorCodes(message: string): string[] {
  return [...new Set(message.match(/(?<=\[)[a-z]+(-[a-z0-9]+)+(?=\])/g))];
}
