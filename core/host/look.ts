/** Runs a script that only looks at a host, and prints what it finds as `key=value` lines. */
import { CommandFailed } from "../engine/errors";
import type { Host, RunOptions } from "./contract";

/** All values of that key, in the order in which they were printed. */
export type Found = (key: string) => string[];

/** Follows the lines of a script that has run to its end. */
export const LAST_LINE = "looked=yes";

/**
 * An answer without lines means "there is none" only if the script has ended well. So we ask for a last line.
 * @throws CommandFailed if the script fails, or the answer stops early
 */
export async function look(
  host: Host,
  script: string,
  { args = [], ...options }: RunOptions & { readonly args?: readonly string[] } = {},
): Promise<Found> {
  const { stdout } = await host.script(`(\n${script}\n) && echo ${LAST_LINE}`, args, options);
  const lines = stdout.trimEnd().split("\n");
  if (lines.at(-1) !== LAST_LINE)
    throw new CommandFailed(host.name, "a script", { code: 0, output: "its answer is incomplete" });
  return (key) => lines.flatMap((line) => (line.startsWith(`${key}=`) ? [line.slice(key.length + 1)] : []));
}

/** `12 a b` → `12`, `a b` */
export function firstAndRest(value: string): [first: string, rest: string] {
  const blank = value.indexOf(" ");
  return blank === -1 ? [value, ""] : [value.slice(0, blank), value.slice(blank + 1)];
}
