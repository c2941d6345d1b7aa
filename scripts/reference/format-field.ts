/** Formats an argument's description for editor tooltips and the reference page. */
import { capitalizeFirst, type Field } from "./model";

/**
 * Returns a sentence such as `The port that clients dial.` The first word is not capitalized if it is one of the
 * argument's allowed values.
 */
export function formatFieldDescription({ text, example, shape, isSecret }: Field): string {
  const parts = shape.kind === "choice" ? shape.of : [shape];
  const words = parts.flatMap((part) => (part.kind === "text" && part.words) || []);
  const isWord = words.includes(text.split(" ")[0] ?? "");
  return [
    `${isWord ? text : capitalizeFirst(text)}.`,
    example === undefined ? "" : ` Example: \`${example}\`.`,
    isSecret ? " Always encrypted." : "",
  ].join("");
}
