/**
 * Derives from a command's text what it needs on its host, and encodes that for `scripts/check-commands.sh`, which tests it.
 * For example, `sudo systemctl stop zookeeper` needs the program `sudo`, the permission to use it, and the unit. Pure.
 */
import { quote } from "../../../engine/commands";
import type { Supervisor } from "../../../zookeeper/config/supervisor-schema";
import { buildRegistrationCheck, formatSupervisor } from "../../../zookeeper/discovery/supervisor";
import type { DeclaredCommand } from "./declared-commands";
import { areLiteralArgs, parseShellCommands, type CommandWords } from "./parse-shell-commands";

type Requirement =
  /** The program exists, and is executable. */
  | { readonly kind: "program"; readonly name: string }
  /** The login may run this command with sudo, without a password. */
  | { readonly kind: "sudo"; readonly command: CommandWords }
  /** systemd knows the unit, and the programs that the unit starts exist. */
  | { readonly kind: "unit"; readonly name: string }
  /** A harmless shell command succeeds. */
  | { readonly kind: "test"; readonly command: string; readonly failureReason: string };

/** Returns the script's arguments. The script reports a failure with the command's index in this list. */
export function buildScriptArgs(commands: readonly DeclaredCommand[]): string[] {
  return commands.flatMap((command, index) => [
    "command",
    String(index),
    ...listRequirements(command).flatMap(encodeRequirement),
  ]);
}

function listRequirements({ run, supervisor }: DeclaredCommand): Requirement[] {
  const requirements = parseShellCommands(run).flatMap(listProgramRequirements);
  if (supervisor) requirements.push(...listSupervisorRequirements(supervisor));
  return requirements;
}

/** @param words one simple command: a program and its arguments */
function listProgramRequirements(words: CommandWords): Requirement[] {
  const [name, ...args] = words;
  const program: Requirement = { kind: "program", name };
  if (name !== "sudo") return [program, ...listUnitRequirements(words)];
  const command = findCommandOfSudo(args);
  if (!command) return [program];
  return [program, { kind: "sudo", command }, ...listUnitRequirements(command)];
}

/**
 * Returns the command in `sudo [-n] COMMAND`. The script tests the permission with `sudo -l`, which may conflict with any other
 * option of sudo, and needs literal words. So in those cases this returns undefined.
 */
function findCommandOfSudo(sudoArgs: readonly string[]): CommandWords | undefined {
  const commandIndex = sudoArgs.findIndex((arg) => arg !== "-n");
  if (commandIndex === -1) return undefined;
  const [program, ...args] = sudoArgs.slice(commandIndex);
  if (program === undefined || program.startsWith("-") || !areLiteralArgs(sudoArgs)) return undefined;
  return [program, ...args];
}

/** A command such as `systemctl restart kafka` needs each unit that it names. */
function listUnitRequirements([program, ...args]: CommandWords): Requirement[] {
  if (program !== "systemctl") return [];
  const [verb = "", ...units] = args.filter((arg) => !arg.startsWith("-"));
  if (!["start", "stop", "restart", "reload"].includes(verb) || !areLiteralArgs(units)) return [];
  return units.map((name) => ({ kind: "unit", name }));
}

/** The supervisor must still know the server. Not every kind of supervisor can be asked that. */
function listSupervisorRequirements(supervisor: Supervisor): Requirement[] {
  const command = buildRegistrationCheck(supervisor);
  if (command === undefined) return [];
  return [{ kind: "test", command, failureReason: `no server in ${formatSupervisor(supervisor)}` }];
}

/** The script reads its arguments in pairs of a keyword and a value. */
function encodeRequirement(requirement: Requirement): string[] {
  switch (requirement.kind) {
    case "program":
      return ["program", requirement.name];
    case "sudo":
      return ["sudo", requirement.command.map(quote).join(" ")];
    case "unit":
      return ["unit", requirement.name];
    case "test":
      return ["reason", requirement.failureReason, "test", requirement.command];
  }
}
