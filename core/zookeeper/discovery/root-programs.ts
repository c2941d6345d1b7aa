/**
 * Refuses commands that would make root run something that another user can change. It makes no difference whether a command
 * was discovered, proposed by `init` or written by the operator.
 *
 * `root-inputs.ts` lists a command's *inputs*: the programs and files that root would run or load. A script on the host then
 * inspects each input for *risks*, which are the paths that another user can change.
 */
import type { Problem } from "../../engine/errors";
import { groupBy, uniqueBy } from "../../engine/group-by";
import type { Host, HostsByName, UserCommand } from "../../host/contract";
import { checkUnlessDown } from "../../host/reachable";
import { defineScript } from "../../host/script";
import { parseRisks, untrustedProgramProblem, type Risk } from "../../host/trusted-path";
import { listRootInputs, type RootInput } from "./root-inputs";

export interface NamedCommand extends Pick<UserCommand, "run" | "on"> {
  /** The argument that contains the command: `consumers.clickhouse.restart`. */
  readonly where: string;
}

type OnTrusted = (command: NamedCommand) => void;

/**
 * Reports at most one problem for each host. Skips commands that run on the operator's machine, and hosts that are down
 * or undeclared, which other checks report.
 * @param onTrusted receives each command that was really checked, on a host without a problem. A caller can remember these
 *   commands, so that it need not check them again
 */
export async function checkRootPrograms(
  hosts: HostsByName,
  commands: readonly NamedCommand[],
  onTrusted?: OnTrusted,
): Promise<Problem[]> {
  const commandsByHost = groupBy(commands, ({ on: hostName }) => hostName);
  const problemsByHost = await Promise.all(
    commandsByHost.map(async (hostCommands) => {
      const [{ on: hostName }] = hostCommands;
      if (hostName === undefined || !hosts.hostNames.includes(hostName)) return [];
      const host = hosts.host(hostName);
      const check = checkAndReportTrusted(host, hostCommands, onTrusted);
      return checkUnlessDown(host, "who can change the programs of its commands", check);
    }),
  );
  return problemsByHost.flat();
}

async function checkAndReportTrusted(
  host: Host,
  commands: readonly NamedCommand[],
  onTrusted: OnTrusted | undefined,
): Promise<Problem[]> {
  const problems = await checkRootProgramsOnHost(host, commands);
  if (problems.length > 0) return problems;
  for (const command of commands) onTrusted?.(command);
  return [];
}

/** Reports a single problem, which names every unsafe command's argument, and quotes the first of those commands. */
export async function checkRootProgramsOnHost(
  host: Host,
  commands: readonly NamedCommand[],
): Promise<Problem[]> {
  const unsafeInputs = await findUnsafeInputs(host, listDistinctInputs(commands));
  const unsafeCommands = unsafeInputs.flatMap(({ usedBy }) => usedBy);
  const [firstCommand] = unsafeCommands;
  if (!firstCommand) return [];

  const argumentNames = new Set(unsafeCommands.map(({ where }) => where));
  const allRisks = unsafeInputs.flatMap(({ risks }) => risks);
  return [
    untrustedProgramProblem(`${[...argumentNames].join(", ")} on ${host.name}`, {
      subject: `\`${firstCommand.run}\``,
      risks: uniqueBy(allRisks, ({ kind, path }) => `${kind} ${path}`),
      alternative:
        "If the program belongs to a service that does not run as root, put `runuser -u USER --` before it instead.",
    }),
  ];
}

interface UsedInput {
  readonly input: RootInput;
  readonly usedBy: NamedCommand[];
}

/** `start` and `stop` mostly load the same files, which need to be inspected only once. */
function listDistinctInputs(commands: readonly NamedCommand[]): UsedInput[] {
  const inputsByKey = new Map<string, UsedInput>();
  for (const command of commands) {
    for (const input of listRootInputs(command.run)) {
      inputsByKey.getOrInsert(JSON.stringify(input), { input, usedBy: [] }).usedBy.push(command);
    }
  }
  return [...inputsByKey.values()];
}

interface UnsafeInput extends UsedInput {
  readonly risks: readonly Risk[];
}

/** Inspects all inputs with one script, which identifies each input by its position. */
async function findUnsafeInputs(host: Host, inputs: readonly UsedInput[]): Promise<UnsafeInput[]> {
  if (inputs.length === 0) return [];
  const args = inputs.flatMap(({ input }) => toScriptArgs(input));
  const risksByPosition = await host.query(inspectRootProgramsScript, { args });
  const unsafeInputs: UnsafeInput[] = [];
  for (const [position, usedInput] of inputs.entries()) {
    const risks = risksByPosition.get(position);
    if (risks) unsafeInputs.push({ ...usedInput, risks });
  }
  return unsafeInputs;
}

function toScriptArgs({ kind, path, directory, confDir, javaHome }: RootInput): (string | undefined)[] {
  return [kind, path, directory, confDir, javaHome];
}

/** Takes the {@link toScriptArgs} of each input. Returns the risks by the position of the input, and no entry for a safe one. */
export const inspectRootProgramsScript = defineScript<{ args: readonly (string | undefined)[] }>(
  __dirname,
  "scripts/inspect-root-programs.sh",
  { isShared: true },
).returning((output): ReadonlyMap<number, Risk[]> => {
  // Each line reads `risk.POSITION=KIND PATH`.
  const positions = new Set(output.stdout.match(/(?<=^risk\.)\d+/gm));
  const risksByPosition = new Map<number, Risk[]>();
  for (const position of positions)
    risksByPosition.set(Number(position), parseRisks(output.all(`risk.${position}`)));
  return risksByPosition;
});
