/**
 * Encodes a migration's arguments for the pipe to the background recovery (`recovery-process.ts`).
 *
 * The encoding is JSON, with one addition. A connection wraps the settings that only this operator may choose in functions,
 * so that stored JSON cannot supply them. The pipe is trusted, so such a function is sent as `{ "()": <its result> }`, and
 * becomes a function again at the other end. No schema accepts that key in a connection.
 */
import { isMap } from "../../arguments/schema-lookup";
import type { MigrationArgs } from "../inputs/args";

const FUNCTION_KEY = "()";

export function serializeArguments(args: MigrationArgs): string {
  return JSON.stringify(args, (_key, value: unknown) =>
    typeof value === "function" ? { [FUNCTION_KEY]: (value as () => unknown)() } : value,
  );
}

export function parseArguments(text: string): MigrationArgs {
  return JSON.parse(text, (_key, value: unknown) =>
    isMap(value) && FUNCTION_KEY in value ? () => value[FUNCTION_KEY] : value,
  ) as MigrationArgs;
}
