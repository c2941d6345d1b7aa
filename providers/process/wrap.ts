/** Breaks lines between words. Pulumi leaves long lines to the terminal, which breaks them anywhere. */

/** Matches a line's indentation, or a label of up to three words with the gap after it, such as `Accepted loss  `. */
const INDENTATION_OR_LABEL = /^(?: +|\S+(?: \S+){0,2} {2,})/;

/** A shell would run each line of a broken command by itself. The terminal's own line breaks are not copied with the text. */
const COMMAND_IN_BACKTICKS = /`(?:'[^']*'|\\'|[^`'])+`/;
const CONFIG_COMMANDS = /(?:pulumi config(?: [^ &]+){2,5} && )*pulumi (?:up|config(?: [^ &]+){2,4})/;
/** Matches a space, and what must stay together after it. */
const WORD = new RegExp(` (?:${COMMAND_IN_BACKTICKS.source}|${CONFIG_COMMANDS.source}|[^ ])*`, "g");

/**
 * Wraps at spaces, without breaking long words or commands. A two-column row such as `Warning  …` continues below its second
 * column.
 */
export function wrapLines(text: string, width: number): string {
  return text.replace(/^.+$/gm, (line) => wrapLine(line, width));
}

function wrapLine(line: string, width: number): string {
  const prefix = INDENTATION_OR_LABEL.exec(line)?.[0] ?? "";
  const indent = prefix.length < width / 2 ? " ".repeat(prefix.length) : "";
  const [firstWord = "", ...words] = splitWords(line.slice(prefix.length));
  const fullLines: string[] = [];
  let currentLine = prefix + firstWord;
  for (const word of words) {
    if (currentLine.length + 1 + word.length <= width) {
      currentLine += ` ${word}`;
    } else {
      fullLines.push(currentLine);
      currentLine = indent + word;
    }
  }
  return [...fullLines, currentLine].join("\n");
}

function splitWords(text: string): string[] {
  return Array.from(` ${text}`.matchAll(WORD), ([word]) => word.slice(1));
}
