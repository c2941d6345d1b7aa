/** For "Did you mean …?": finds the known name that is most like the one that was written. */
import { distance } from "fastest-levenshtein";

/** @returns undefined if no name is similar enough */
export function findClosestName(written: string, known: readonly string[]): string | undefined {
  const getEditDistance = (name: string) => distance(written.toLowerCase(), name.toLowerCase());
  const [nearest] = [...known].sort((a, b) => getEditDistance(a) - getEditDistance(b));
  if (nearest === undefined) return undefined;
  return getEditDistance(nearest) <= Math.min(3, Math.ceil(written.length / 3)) ? nearest : undefined;
}
