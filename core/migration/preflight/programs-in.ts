/**
 * Finds the programs that shell code certainly starts, without running it. When in doubt, it names none, because a
 * command that works must never be refused. Pure.
 */
import { parse, type ParseEntry } from "shell-quote";

/** Words of one simple command: a program and its arguments. */
export type Words = readonly [program: string, ...args: string[]];

/**
 * After these operators, the next command runs too. After any other (`||`, `(`, `<<`), it may not run, or the text
 * before it may not be a command.
 */
const GOES_ON = [";", "&", "&&", "|"];
const REDIRECTS = [">", ">>", "<", ">&", "&>", "&>>"];
/** Stands for what only a shell knows: the value of a variable. */
const UNKNOWN = "\0";

export function programsIn(text: string): Words[] {
  const commands: string[][] = [];
  let words: string[] = [];
  let redirects = false;
  for (const token of tokensOf(text)) {
    if (typeof token === "string" || "pattern" in token) {
      if (!redirects) words.push(typeof token === "string" ? token : UNKNOWN);
      redirects = false;
    } else if ("comment" in token) break;
    else if (REDIRECTS.includes(token.op)) {
      redirects = true;
      if (/^\d$/.test(words.at(-1) ?? "")) words.pop();
    } else if (GOES_ON.includes(token.op)) {
      commands.push(words);
      words = [];
    } else return readable(commands);
  }
  const all = readable([...commands, words]);
  // The parser treats the end of a line as a blank, so we do not know where the arguments end.
  return text.trim().includes("\n") ? all.slice(0, 1).map(([program]) => [program]) : all;
}

function tokensOf(text: string): ParseEntry[] {
  try {
    return parse<string>(text, () => UNKNOWN);
  } catch {
    return [];
  }
}

/** The commands before the first one whose program is unknown. That one may change what the later ones find. */
function readable(commands: readonly string[][]): Words[] {
  const found: Words[] = [];
  for (const words of commands) {
    const start = words.findIndex((word) => !/^\w+=/.test(word));
    const [program, ...args] = words.slice(Math.max(start, 0));
    const setsPath = words.slice(0, start).some((word) => word.startsWith("PATH="));
    if (program === undefined || setsPath || !/^[\w./+@%:,-]+$/.test(program)) break;
    found.push([program, ...args]);
  }
  return found;
}

/** Whether every argument is known. */
export function areKnown(args: readonly string[]): boolean {
  return args.every((arg) => !/[\0`]/.test(arg));
}
