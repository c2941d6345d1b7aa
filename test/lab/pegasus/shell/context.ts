/** State and helpers shared by the shell's commands, for calling the metas and printing results. */
import { writeFileSync } from "node:fs";
import { type Table, formatTable, toTablesJson, formatTables } from "../answers/tables";
import type { Release } from "../server/config";
import type { Calls, ClusterView, ErrorCode, Reply } from "../server/protocol";
import type { MetaPicker } from "./meta-picker";

export interface ShellContext {
  readonly clusterName: string;
  readonly metas: readonly string[];
  readonly release: Release;
  readonly picks: MetaPicker;
  /** The table that `use` named last. */
  currentApp?: string;
  /** The time limit of a read, if `timeout` has set one. */
  timeoutMs?: number;
}

/** The result of a shell command. `usage` makes the shell print the command's usage text. */
export type Outcome = "done" | "usage";

export function writeStdout(text: string): void {
  process.stdout.write(text);
}

export function writeStderr(text: string): void {
  process.stderr.write(text);
}

/** Prints an error in the shell's bold red, even if stderr is not a terminal. */
export function printRedError(text: string): void {
  writeStderr(`\u001b[1m\u001b[38;2;255;000;000mERROR: ${text}\n\u001b[0m`);
}

/** Prints the error for a command that requires a preceding `use`. */
export function reportNoAppInUse(): Outcome {
  writeStderr("No app is using now\nUSAGE: use [app_name]\n");
  return "done";
}

export function callMeta<K extends keyof Calls>(
  context: ShellContext,
  name: K,
  body: Calls[K]["request"],
  timeoutMs?: number,
): Promise<Reply<K>> {
  return context.picks.callRandomMeta(context.metas, name, body, timeoutMs);
}

/**
 * Fetches the cluster's state from the leader. On failure, prints the message from `formatError` and returns undefined.
 * @param printError defaults to stdout, where most commands of the real shell report a server's error
 */
export async function fetchClusterView(
  context: ShellContext,
  task: string,
  formatError: (code: ErrorCode) => string,
  printError = writeStdout,
): Promise<ClusterView | undefined> {
  const reply = await callMeta(context, "view", { task });
  if (reply.err === "ERR_OK" && reply.view !== undefined) return reply.view;
  printError(`${formatError(reply.err)}\n`);
  return undefined;
}

/** Prints tables, or writes them to the file `options.output`. A single table has no blank line after it. */
export function printTables(
  tables: readonly Table[],
  options: { json: boolean; output?: string | undefined; single?: boolean },
): void {
  const [only] = tables;
  const asText = options.single && only !== undefined ? formatTable(only) : formatTables(tables);
  const text = options.json ? `${JSON.stringify(toTablesJson(tables), null, 4)}\n` : asText;
  if (options.output === undefined) writeStdout(text);
  else writeFileSync(options.output, text);
}
