/** Parses and reshapes plain JSON data. */
import type { z } from "zod";

/** Returns undefined if the text is not JSON, does not match the schema, or is nested too deeply to validate. */
export function parseJson<Value>(schema: z.ZodType<Value>, text: string): Value | undefined {
  try {
    return schema.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}

/** Drops undefined properties, so that they do not override a default. */
export function omitUndefined<Fields extends object>(object: Fields): Fields {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Fields;
}

export function mapValues<Value, Mapped>(
  map: Readonly<Record<string, Value>>,
  change: (value: Value, key: string) => Mapped,
): Record<string, Mapped> {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value, key)]));
}
