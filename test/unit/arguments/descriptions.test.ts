/** Every argument has one plain phrase that says what it is. Messages contain this phrase. */
import { z } from "zod";
import { aboutOf, meantFor } from "../../../core/arguments/place";
import { repointSchema } from "../../../core/migration/state/schema";
import { monitoringSchema } from "../../../core/resources/monitoring-args";

/** All fields below a schema, by their path. Skips those of a jump host, which has the type of the connection. */
function fieldsOf(schema: unknown, path = ""): [string, unknown][] {
  const at = meantFor(schema, undefined);
  if (at instanceof z.ZodRecord) return fieldsOf(at.valueType, `${path}.*`);
  if (at instanceof z.ZodArray) return fieldsOf(at.element, `${path}.*`);
  if (!(at instanceof z.ZodObject) || path.endsWith(".proxy")) return [];
  return Object.entries(at.shape).flatMap(([key, inner]): [string, unknown][] => {
    const field = path === "" ? key : `${path}.${key}`;
    return [[field, inner], ...fieldsOf(inner, field)];
  });
}

test.each([
  ["a consumer's repointing", repointSchema],
  ["monitoring", monitoringSchema],
])("every argument of %s has a description", (_, schema) => {
  const fields = fieldsOf(schema);
  expect(fields.length).toBeGreaterThan(40);
  const odd = fields.filter(
    ([, field]) => !/^(?![A-Z][a-z]).{8,}[^.]$/.test(aboutOf(field).description ?? ""),
  );
  expect(odd.map(([path]) => path)).toEqual([]);
});
