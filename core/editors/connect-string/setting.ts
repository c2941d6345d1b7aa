/** What the readers of all file formats report about a setting. `find-setting.ts` chooses the reader. */
import type { Edit } from "../edit";
import type { TextRange } from "../xml/tree";
import type { YamlList } from "./yaml-list";

/** A setting in a file. The range covers the value as written, without quotes. */
export interface Setting extends TextRange {
  /** The value as the program reads it. Absent if the value is not a single string, for example a list. */
  readonly value?: string;
  /** The range of the whole setting, including its name. */
  readonly whole: TextRange;
  /** Set if the value is a YAML list of strings, each of which is written on one line. */
  readonly list?: YamlList;
  /** The number of the YAML document, from 1. */
  readonly document?: number;
  /** Whether a shell would read the value without quotes. */
  readonly isShellWord?: boolean;
  /** Whether YAML would misread a new value unless quotes are added. Absent if none can be added. */
  needsQuotes?(value: string): boolean;
}

/** A {@link Setting} that has been interpreted as a list of ZooKeeper servers. */
export interface ServerSetting {
  readonly servers: string[];
  /** The decoded string, with its chroot and parameters. Undefined for a list. */
  readonly value?: string;
  /** The parts of the file that hold no secret, and may be shown in a diff. */
  readonly shown: readonly TextRange[];
  /** Returns the edits that replace the servers. */
  edit(servers: readonly string[]): Edit[];
}

/** Shrinks the range by the white space at both its ends. */
export function trimRange(text: string, { start, end }: TextRange): TextRange {
  const written = text.slice(start, end);
  const first = start + written.length - written.trimStart().length;
  return { start: first, end: first + written.trim().length };
}

/** Returns the parts of `whole` that none of `parts` covers. */
export function subtractRanges(whole: TextRange, parts: readonly TextRange[]): TextRange[] {
  const remaining: TextRange[] = [];
  let start = whole.start;
  for (const part of parts.toSorted((a, b) => a.start - b.start)) {
    if (part.start > start) remaining.push({ start, end: part.start });
    start = Math.max(start, part.end);
  }
  if (whole.end > start) remaining.push({ start, end: whole.end });
  return remaining;
}
