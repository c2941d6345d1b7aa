/**
 * Finds user commands that cannot run on their hosts. Most commands run while writes are paused, so they are checked
 * before anything is changed, with the login that will run them.
 */
import { ensembleOf } from "../../zookeeper/server/ensemble-of";
import { CommandFailed, MigrationError, UnknownHost, type Problem } from "../../engine/errors";
import type { UserCommand } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { quote } from "../../host/quote";
import { runLocally } from "../../host/local";
import { defineScript } from "../../host/script";
import type { ExistingArgs } from "../../zookeeper/config/args";
import { declaredBy } from "../../consumers/drivers";
import type { MigrationArgs } from "../state/args";
import { isManaged } from "../state/args";
import { areKnown, programsIn, type Words } from "./programs-in";

const CHECK_TIMEOUT_SECONDS = 60;

/** Returns the commands that cannot run, or undefined if the check was cut short. */
export const checkCommandsScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/check-commands.sh",
  { runsUserCommand: true },
).returning((output) => {
  if (!output.has("complete")) return undefined;
  return output.all("failed").map((failure) => {
    const [, index, why = ""] = /^(\d+) (.*)$/.exec(failure) ?? [];
    return { index: Number(index), why };
  });
});

interface Planned extends Pick<UserCommand, "run" | "on"> {
  /** The argument that contains the command: `consumers.clickhouse.restart`. */
  readonly where: string;
}

export async function checkCommands(runtime: RuntimeContext, args: MigrationArgs): Promise<Problem[]> {
  const commands = commandsOf(args);
  const places = [...new Set(commands.map(({ on }) => on))];
  const missing = await Promise.all(
    places.map((place) =>
      lookOn(
        runtime,
        place,
        commands.filter(({ on }) => on === place),
      ),
    ),
  );
  return formatMissing([...commands.flatMap(checkVerb), ...missing.flat()]);
}

/** The verbs that are acceptable in a command, by the name of its argument. */
const VERBS: Readonly<Record<string, readonly string[]>> = {
  start: ["start", "restart"],
  stop: ["stop"],
  restart: ["restart"],
  reload: ["reload", "restart"],
};

/** Detects a wrong verb, as in `stop: service zookeeper start`. Compound commands are not checked. */
function checkVerb(command: Planned): Missing[] {
  const { where, run } = command;
  const [, name = ""] = /^(?:source|consumers\..*)\.(\w+)$/.exec(where) ?? [];
  const words = /[;&|\n]/.test(run) ? [] : (programsIn(run)[0] ?? []);
  const said = words.filter((word) => word === "status" || Object.hasOwn(VERBS, word));
  const isOther = said.length > 0 && VERBS[name]?.every((verb) => !said.includes(verb));
  return isOther ? [{ ...command, why: `${said.join(" ")} instead of ${name}` }] : [];
}

/** One problem for each command, even if several hosts run it. */
function formatMissing(missing: readonly Missing[]): Problem[] {
  const keyOf = ({ where, run, why }: Missing) => JSON.stringify([where, run, why]);
  return missing
    .filter((failure, index) => missing.findIndex((other) => keyOf(other) === keyOf(failure)) === index)
    .map((failure) => {
      const places = missing
        .filter((other) => keyOf(other) === keyOf(failure))
        .map(({ on }) => on ?? "this machine");
      return {
        code: "command-cannot-run",
        where: failure.where,
        found: `${failure.why} on ${places.join(", ")}`,
        expected: `that \`${failure.run}\` can run there`,
        fix: "Correct the command, or install what it needs.",
      };
    });
}

function commandsOf({ source, consumers, verify }: MigrationArgs): Planned[] {
  return [
    ...(isManaged(source) ? [] : withPlace("source", commandsOfSource(source))),
    ...consumers.flatMap((consumer) =>
      withPlace(`consumers.${consumer.name}`, declaredBy(consumer).commands),
    ),
    ...withPlace("verify", verify),
  ];
}

function commandsOfSource(source: ExistingArgs) {
  const { servers, commandsOn } = ensembleOf("source", source);
  const onEach = (verb: "start" | "stop") =>
    servers.map(({ name }) => ({ run: commandsOn(name)[verb], on: name }));
  return { start: onEach("start"), stop: onEach("stop") };
}

function withPlace(place: string, commands: Readonly<Record<string, readonly UserCommand[]>>): Planned[] {
  return Object.entries(commands).flatMap(([name, each]) =>
    each.map(({ run, on }) => ({ where: `${place}.${name}`, run, on })),
  );
}

interface Missing extends Planned {
  readonly why: string;
}

const UNCHECKED = "that it cannot be checked";

async function lookOn(
  runtime: RuntimeContext,
  on: string | undefined,
  commands: readonly Planned[],
): Promise<Missing[]> {
  const args = commands.flatMap(({ run }, index) => [
    "command",
    String(index),
    ...programsIn(run).flatMap(listChecks),
  ]);
  const failAll = (why: string) => commands.map((command) => ({ ...command, why }));
  try {
    const failures = await runChecks(runtime, on, args);
    if (!failures) return failAll(UNCHECKED);
    return failures.flatMap(({ index, why }) => {
      const command = commands[index];
      return command ? [{ ...command, why }] : [];
    });
  } catch (error) {
    if (error instanceof UnknownHost) return failAll("no host of the migration");
    if (error instanceof CommandFailed) return failAll(UNCHECKED);
    // Problems of the host itself are reported where the host is checked.
    if (error instanceof MigrationError) return [];
    throw error;
  }
}

/** @param on the host, or undefined for the machine that runs Pulumi */
async function runChecks(runtime: RuntimeContext, on: string | undefined, args: readonly string[]) {
  if (on !== undefined)
    return runtime.host(on).exec(checkCommandsScript, { args }, { timeoutMs: CHECK_TIMEOUT_SECONDS * 1000 });
  const script = checkCommandsScript.render({ args });
  return checkCommandsScript.parse(await runLocally(script.text, CHECK_TIMEOUT_SECONDS, script.args));
}

/** The arguments with which scripts/check-commands.sh checks one program of a command. */
function listChecks(words: Words): string[] {
  const [program, ...args] = words;
  const isInstalled = ["program", program];
  if (program !== "sudo") return [...isInstalled, ...listUnitChecks(words)];
  const [bySudo, ...itsArgs] = args.slice(args.findIndex((arg) => arg !== "-n"));
  // Other options of sudo may not work together with `-l`.
  if (bySudo === undefined || bySudo.startsWith("-") || !areKnown(args)) return isInstalled;
  const isAllowed = ["sudo", [bySudo, ...itsArgs].map(quote).join(" ")];
  return [...isInstalled, ...isAllowed, ...listUnitChecks([bySudo, ...itsArgs])];
}

function listUnitChecks([program, ...args]: Words): string[] {
  const [verb = "", ...units] = args.filter((arg) => !arg.startsWith("-"));
  if (program !== "systemctl" || !["start", "stop", "restart", "reload"].includes(verb) || !areKnown(units))
    return [];
  return units.flatMap((unit) => ["unit", unit]);
}
