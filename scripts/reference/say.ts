/** Sentences for editors and for the reference page. */
import type { Field } from "./model";
import { capital } from "./model";

/** `The port that clients dial.` The first word keeps its case if it is one of the words that the argument allows. */
export function formatField({ text, example, shape, isSecret }: Field): string {
  const parts = shape.kind === "choice" ? shape.of : [shape];
  const words = parts.flatMap((part) => (part.kind === "text" && part.words) || []);
  const isWord = words.includes(text.split(" ")[0] ?? "");
  return [
    `${isWord ? text : capital(text)}.`,
    example === undefined ? "" : ` Example: \`${example}\`.`,
    isSecret ? " Always encrypted." : "",
  ].join("");
}
