/** Tests that the example stack file and the documented list of all keys are valid, and that the list is complete. */
import { readFileSync } from "node:fs";
import { parse } from "yaml";
import { z } from "zod";
import { loginSchema } from "../../../core/arguments/hosts";
import { getFieldMetadata, listPublicFields, resolveSchema } from "../../../core/arguments/schema-lookup";
import { formatProblem } from "../../../core/engine/errors";
import { componentSchema } from "../../../core/operations/monitoring/monitoring-args";
import { readConfiguration } from "../../../core/configuration/configuration";

const KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIxk3uZ3H3J0eYk5oIhsfq0V2m7q5nE7Y1m4CFCvXcYa";

/** The problems about a file, except those about the SSH keys of the machine that runs this test. */
function listConfigProblems(file: string): string[] {
  const { config } = parse(readFileSync(file, "utf8")) as { config: Record<string, unknown> };
  const texts = Object.entries(config).map(([key, value]) => [
    key.replace("pulumi-zookeeper:", ""),
    typeof value === "string" ? value : JSON.stringify(value),
  ]);
  const lookUpSsh = ({ host }: { host: string }) => ({
    host,
    port: 22,
    keyFiles: [],
    jumps: [],
    hostKey: KEY,
  });
  const { problems } = readConfiguration(
    Object.fromEntries(texts) as Record<string, string>,
    () => lookUpSsh,
  );
  return problems.filter(({ where }) => !where.startsWith("ssh")).map(formatProblem);
}

test.each(["Pulumi.example.yaml", "examples/published-procedure.yaml"])(
  "%s lacks only the checksum",
  (file) => {
    expect(listConfigProblems(file)).toEqual([
      "target.distribution.sha512: found an empty text; expected 128 hexadecimal digits (SHA-512). Correct target.distribution.sha512. [argument-invalid]",
    ]);
  },
);

test("every key appears in docs/reference/configuration.yaml", () => {
  const file = "docs/reference/configuration.yaml";
  expect(listConfigProblems(file)).toEqual([]);
  const text = readFileSync(file, "utf8");
  const keys = [...listSchemaKeys(componentSchema), ...listSchemaKeys(loginSchema)];
  expect(keys.length).toBeGreaterThan(80);
  expect(keys.filter((key) => !new RegExp(`\\b${key}\\b`).test(text))).toEqual([]);
});

/**
 * Names of all fields below a schema that are not secret, in every option of a choice. Skips those of a jump host,
 * because it has the same type as the connection.
 */
function listSchemaKeys(schema: unknown): string[] {
  const resolved = resolveSchema(schema, undefined);
  if (schema instanceof z.ZodUnion) return schema.options.flatMap(listSchemaKeys);
  if (resolved instanceof z.ZodRecord) return listSchemaKeys(resolved.valueType);
  if (resolved instanceof z.ZodArray) return listSchemaKeys(resolved.element);
  if (!(resolved instanceof z.ZodObject)) return [];
  return listPublicFields(resolved)
    .filter(([, inner]) => getFieldMetadata(inner).secret !== true)
    .flatMap(([key, inner]) => [key, ...(key === "proxy" ? [] : listSchemaKeys(inner))]);
}
