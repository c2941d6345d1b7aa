/** Finds out how Pulumi prints the lines of this provider process, and fits text to that output. */
import { getEngineTerminalColumns } from "./engine-terminal";
import { StatusLine } from "./status-line";
import { wrapLines } from "./wrap";

export type OutputMode =
  /** Pulumi has not started this process, and the lines go to standard error. */
  | { readonly kind: "no engine" }
  /** Pulumi prints into a file or a pipe. */
  | { readonly kind: "pipe" }
  | Terminal;

type Terminal =
  /** Pulumi prints line after line, as with `--diff`. */
  | { readonly kind: "scrolling terminal"; readonly columns: number }
  /** Pulumi draws its table of resources, which is its default. We draw a status line below the table. */
  | { readonly kind: "table"; readonly columns: number; readonly statusLine: StatusLine };

/** Pulumi indents its diagnostics by four columns, and one more stays free. */
const MARGIN_COLUMNS = 5;

/** @param engineAddress undefined if Pulumi has not started this process */
export function openOutput(engineAddress: string | undefined): OutputMode {
  if (engineAddress === undefined) return { kind: "no engine" };
  const columns = getEngineTerminalColumns();
  if (columns === undefined) return { kind: "pipe" };
  const statusLine = StatusLine.open(columns);
  return statusLine ? { kind: "table", columns, statusLine } : { kind: "scrolling terminal", columns };
}

export function isTerminal(output: OutputMode): output is Terminal {
  return output.kind === "scrolling terminal" || output.kind === "table";
}

/** In a terminal, the text starts on a new line, because Pulumi prints its own prefix before a problem or an error. */
export function layOutError(text: string, output: OutputMode): string {
  return isTerminal(output) ? `\n${wrapToTerminal(text, output)}` : text;
}

export function wrapToTerminal(text: string, output: OutputMode): string {
  return isTerminal(output) ? wrapLines(text, output.columns - MARGIN_COLUMNS) : text;
}
