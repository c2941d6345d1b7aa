/**
 * Splits a command line and reads its options like the real shell, which uses getopt. Short options may stand together
 * (`-dj`), long ones begin with `--`, and a value comes after a space or after `=`. For an unknown option, the error
 * uses getopt's wording, and the command then prints its usage.
 */
export interface OptionSpec {
  readonly long: string;
  readonly short: string;
  readonly takesValue: boolean;
}

export type Options =
  | {
      readonly ok: true;
      readonly flags: ReadonlySet<string>;
      readonly values: ReadonlyMap<string, string>;
      readonly rest: readonly string[];
    }
  | { readonly ok: false; readonly problem: string };

/**
 * Parses a list such as `"d:detailed o:output="`. Each item is `short:long`, followed by `=` if the option takes a
 * value.
 */
export function parseOptionSpecs(text: string): readonly OptionSpec[] {
  return text
    .split(" ")
    .filter((word) => word !== "")
    .map((word) => {
      const [short = "", long = ""] = word.split(":");
      return { short, long: long.replace("=", ""), takesValue: long.endsWith("=") };
    });
}

export function parseOptions(
  command: string,
  words: readonly string[],
  specs: readonly OptionSpec[],
): Options {
  const flags = new Set<string>();
  const values = new Map<string, string>();
  const rest: string[] = [];
  const queue = [...words];
  for (let word = queue.shift(); word !== undefined; word = queue.shift()) {
    if (!word.startsWith("-") || word === "-") {
      rest.push(word);
      continue;
    }
    const isLong = word.startsWith("--");
    const [name = "", inline] = isLong
      ? word.slice(2).split(/=(.*)/s)
      : [word.slice(1, 2), word.slice(2) || undefined];
    const spec = specs.find((candidate) => (isLong ? candidate.long : candidate.short) === name);
    if (spec === undefined) {
      const problem = isLong ? `unrecognized option '--${name}'` : `invalid option -- '${name}'`;
      return { ok: false, problem: `${command}: ${problem}` };
    }
    if (!spec.takesValue) {
      flags.add(spec.long);
      if (!isLong && inline !== undefined) queue.unshift(`-${inline}`);
      continue;
    }
    const value = inline ?? queue.shift();
    if (value === undefined)
      return { ok: false, problem: `${command}: option requires an argument -- '${name}'` };
    values.set(spec.long, value);
  }
  return { ok: true, flags, values, rest };
}

/** The words of a line. Spaces inside quotes do not split a word. */
export function splitCommandLine(line: string): readonly string[] {
  return [...line.matchAll(/"([^"]*)"|'([^']*)'|(\S+)/g)].map(
    ([, double, single, bare]) => double ?? single ?? bare ?? "",
  );
}
