/** Keeps Pulumi from printing the same error several times. */
import { MigrationError } from "../../core/engine/errors";

/**
 * Returns a function that replaces an error's text with a reference if another resource has already reported it. The
 * resources of a migration share their hosts, so one fault fails all that Pulumi runs in parallel, as in a refresh.
 */
export function createErrorDeduplicator(): (text: string, urn: string | undefined) => string {
  const firstUrns = new Map<string, string>();
  return (text, urn) => {
    if (urn === undefined) return text;
    const first = firstUrns.getOrInsert(text, urn);
    return first === urn ? text : `the same error as for ${first.split("::").at(-1)}`;
  };
}

/**
 * Pulumi's SDK writes `${error}: ${error.stack}` to the console before it returns the error to the engine, and the
 * engine prints both. There is no option for that, so the console is filtered.
 * @returns a function that suppresses this copy of a user-facing error. Bugs keep theirs, which has the stack trace.
 */
export function filterEchoedErrors(output: Pick<Console, "error">): (error: unknown) => void {
  const echoes = new Set<unknown>();
  const print = output.error.bind(output);
  output.error = (...parts: unknown[]) => {
    if (!echoes.has(parts[0])) print(...parts);
  };
  return (error) => {
    if (error instanceof MigrationError) echoes.add(`${String(error)}: ${error.stack}`);
  };
}
