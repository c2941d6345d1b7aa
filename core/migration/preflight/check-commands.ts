/**
 * Finds commands of the user that cannot run on their hosts. They are checked before anything is changed, with the
 * login that will run them, since most of them run while writes are paused.
 */
import { ensembleOf } from "../../zookeeper/server/ensemble-of";
import { CommandFailed, MigrationError, UnknownHost, type Problem } from "../../engine/errors";
import type { UserCommand } from "../../host/contract";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { quote } from "../../host/quote";
import type { ExistingArgs } from "../../zookeeper/config/args";
import { declaredBy } from "../../consumers/drivers";
import type { MigrationArgs } from "../state/args";
import { isManaged } from "../state/args";
import { areKnown, programsIn, type Words } from "./programs-in";
import { LAST_LINE } from "../../host/look";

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

/** By the name of an argument: the words with which a command does that. */
const VERBS: Readonly<Record<string, readonly string[]>> = {
  start: ["start", "restart"],
  stop: ["stop"],
  restart: ["restart"],
  reload: ["reload", "restart"],
};

/** Finds `stop: service zookeeper start`. Only a single command is judged. */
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
    .filter((one, index) => missing.findIndex((other) => keyOf(other) === keyOf(one)) === index)
    .map((one) => {
      const places = missing
        .filter((other) => keyOf(other) === keyOf(one))
        .map(({ on }) => on ?? "this machine");
      return {
        code: "command-cannot-run",
        where: one.where,
        found: `${one.why} on ${places.join(", ")}`,
        expected: `that \`${one.run}\` can run there`,
        fix: "Correct the command, or install what it needs.",
      };
    });
}

function commandsOf({ source, consumers, verify }: MigrationArgs): Planned[] {
  return [
    ...(isManaged(source) ? [] : withPlace("source", commandsOfSource(source))),
    ...consumers.flatMap((one) => withPlace(`consumers.${one.name}`, declaredBy(one).commands)),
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

async function lookOn(
  runtime: RuntimeContext,
  on: string | undefined,
  commands: readonly Planned[],
): Promise<Missing[]> {
  const looks = commands.map(({ run }, index) => {
    const tries = programsIn(run).flatMap(triesOf);
    return [`number=${index}`, ...tries].join(" && ");
  });
  try {
    const run = `${LOOK}\n${looks.join("\n")}\necho ${LAST_LINE}`;
    const { stdout } = await runtime.command({ run, on, expect: LAST_LINE });
    return stdout.split("\n").flatMap((line) => {
      const [, index, why = ""] = /^(\d+) (.*)$/.exec(line) ?? [];
      const command = commands[Number(index)];
      return command ? [{ ...command, why }] : [];
    });
  } catch (error) {
    if (error instanceof UnknownHost)
      return commands.map((one) => ({ ...one, why: "no host of the migration" }));
    if (error instanceof CommandFailed)
      return commands.map((one) => ({ ...one, why: "that it cannot be checked" }));
    // Problems of the host itself are reported where the host is checked.
    if (error instanceof MigrationError) return [];
    throw error;
  }
}

/** Shell code that fails, and says why, if the command could not run. */
function triesOf(words: Words): string[] {
  const [program, ...args] = words;
  const found = `program ${quote(program)}`;
  if (program !== "sudo") return [found, ...unitsOf(words)];
  const [bySudo, ...itsArgs] = args.slice(args.findIndex((arg) => arg !== "-n"));
  // Other options of sudo may not work together with `-l`.
  if (bySudo === undefined || bySudo.startsWith("-") || !areKnown(args)) return [found];
  const allowed = ["allowed", ...[bySudo, ...itsArgs].map(quote)].join(" ");
  return [found, allowed, ...unitsOf([bySudo, ...itsArgs])];
}

function unitsOf([program, ...args]: Words): string[] {
  const [verb = "", ...units] = args.filter((arg) => !arg.startsWith("-"));
  if (program !== "systemctl" || !["start", "stop", "restart", "reload"].includes(verb) || !areKnown(units))
    return [];
  return units.map((unit) => `unit ${quote(unit)}`);
}

/**
 * `program NAME` also fails, without a message, for a built-in of the shell (`cd`, `if`, `test`), because the commands
 * after it depend on what it does.
 */
const LOOK = /* sh */ `
number=
program() {
  case $1 in
    */*) [ -x "$1" ] && [ ! -d "$1" ] && return ;;
    *) at=$(command -v "$1") && case $at in */*) return ;; *) return 1 ;; esac ;;
  esac
  echo "$number no program $1"
  return 1
}
last_line() {
  case $said in *"Failed to connect to bus"* | *"not been booted with systemd"*) said="systemd is not running" ;; esac
  echo "$number $(echo "$said" | tail -n 1)"
  return 1
}
allowed() { said=$(sudo -n -l "$@" 2>&1) || last_line; }
unit() { said=$(systemctl cat "$1" 2>&1) || last_line; }`;
