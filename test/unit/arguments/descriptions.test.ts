/** Every argument has one plain phrase that says what it is. Messages contain this phrase. */
import { z } from "zod";
import { getFieldMetadata, resolveSchema } from "../../../core/arguments/schema-lookup";
import { repointSchema } from "../../../core/migration/state/schema";
import { monitoringSchema } from "../../../core/resources/monitoring-args";

/** Lists every field of a schema with its path. Skips the jump host, whose schema repeats that of the connection. */
function listSchemaFields(schema: unknown, path = ""): [string, unknown][] {
  const resolved = resolveSchema(schema, undefined);
  if (resolved instanceof z.ZodRecord) return listSchemaFields(resolved.valueType, `${path}.*`);
  if (resolved instanceof z.ZodArray) return listSchemaFields(resolved.element, `${path}.*`);
  if (!(resolved instanceof z.ZodObject) || path.endsWith(".proxy")) return [];
  return Object.entries(resolved.shape).flatMap(([key, inner]): [string, unknown][] => {
    const field = path === "" ? key : `${path}.${key}`;
    return [[field, inner], ...listSchemaFields(inner, field)];
  });
}

test.each([
  ["a consumer's repointing", repointSchema],
  ["monitoring", monitoringSchema],
])("every argument of %s has a description", (_, schema) => {
  const fields = listSchemaFields(schema);
  expect(fields.length).toBeGreaterThan(40);
  const odd = fields.filter(
    ([, field]) => !/^(?![A-Z][a-z]).{8,}[^.]$/.test(getFieldMetadata(field).description ?? ""),
  );
  expect(odd.map(([path]) => path)).toEqual([]);
});
