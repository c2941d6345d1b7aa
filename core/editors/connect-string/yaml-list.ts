/** Edits a YAML list of strings in place, so that its style, quotes, indentation and comments stay. */
import { replaceRange, type Edit } from "../edit";
import { detectLineEnding } from "../text";
import type { TextRange } from "../xml/tree";

export interface YamlList {
  /** Whether the list is written as `[a, b]`. */
  readonly isFlow: boolean;
  /** The ranges include the quotes. */
  readonly items: readonly (TextRange & { readonly value: string })[];
}

/**
 * Returns the edits that give a list these values. Missing items are added in the style of the last one. Surplus items are
 * removed, in a block list together with the comment on their line.
 * @param values must not need escaping
 */
export function editYamlList(text: string, list: YamlList, values: readonly string[]): Edit[] {
  const { items } = list;
  const last = items.at(-1);
  if (!last) throw new Error("an empty list has no style to follow");
  const changes = items.flatMap((item, index) => {
    const [value, previous] = [values[index], items[index - 1] ?? item];
    if (value === item.value) return [];
    if (value !== undefined) return replaceRange(item, formatItem(text[item.start], value));
    return list.isFlow ? removeFlowItem(text, previous, item) : removeBlockItem(text, item);
  });
  const added = values.slice(items.length).map((value) => formatItem(text[last.start], value));
  if (added.length === 0) return changes;
  const gap = text.slice(items.at(-2)?.end ?? last.start, last.start);
  const [offset, separator] = list.isFlow
    ? [last.end, /^\s*,\s*$/.test(gap) ? gap : ", "]
    : [findLineEnd(text, last), `${detectLineEnding(text)}${getIndentation(text, last)}- `];
  return [...changes, { offset, length: 0, content: added.map((item) => separator + item).join("") }];
}

/** Keeps the quotes of the replaced item. Without quotes, the brackets of an IPv6 address would begin a list. */
function formatItem(firstCharacter: string | undefined, value: string): string {
  if (firstCharacter === "'") return `'${value}'`;
  return firstCharacter === '"' || value.startsWith("[") ? `"${value}"` : value;
}

function removeFlowItem(text: string, previous: TextRange, item: TextRange): Edit {
  const gap = text.slice(previous.end, item.start);
  const comments = gap.includes("#") ? gap.replace(/(#.*)|,/g, "$1") : "";
  return replaceRange({ start: previous.end, end: item.end }, comments);
}

/** Removes the line break before the item rather than after it, because the file may end without one. */
function removeBlockItem(text: string, item: TextRange): Edit {
  const lineFeed = text.lastIndexOf("\n", item.start);
  const start = text[lineFeed - 1] === "\r" ? lineFeed - 1 : lineFeed;
  return replaceRange({ start, end: findLineEnd(text, item) }, "");
}

function findLineEnd(text: string, { end }: TextRange): number {
  return end + text.slice(end).search(/\r?\n|$/);
}

function getIndentation(text: string, { start }: TextRange): string {
  return /^ */.exec(text.slice(text.lastIndexOf("\n", start) + 1))?.[0] ?? "";
}
