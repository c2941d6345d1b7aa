/** Checks that every argument has a test of what happens if it is wrong, in `e2e/refusals/wrong-arguments.test.ts`. */
import { z } from "zod";
import { migrationSchema } from "../../../core/migration/state/schema";
import { existingEnsembleSchema } from "../../../core/zookeeper/config/args";
import { CHOICES, CLAIMS } from "../../e2e/direct/claims";

interface Node {
  readonly anyOf?: Node[];
  readonly oneOf?: Node[];
  readonly properties?: Record<string, Node>;
  readonly items?: Node;
  readonly const?: string;
  readonly mark?: string;
}

/** Lists the dotted path of every argument. Union variants are named by `kind`; hosts and commands count as one argument. */
function listArgumentPaths(node: Node, path: readonly string[]): string[] {
  const { anyOf, oneOf = anyOf, properties, items, mark } = node;
  if (mark === "hosts" || mark === "command") return [path.join(".")];
  if (oneOf)
    return oneOf.flatMap((child) =>
      listArgumentPaths(child, [...path, ...[child.properties?.["kind"]?.const ?? []].flat()]),
    );
  if (properties)
    return Object.entries(properties).flatMap(([key, child]) => listArgumentPaths(child, [...path, key]));
  return items ? listArgumentPaths(items, path) : [path.join(".")];
}

test("every argument is listed either as a claim about the hosts, with its mistakes, or as a free choice", () => {
  // Use only the schema of an existing source: a source that this provider installed has the same arguments as a target.
  const schema = z.object({ ...migrationSchema.shape, source: existingEnsembleSchema });
  const paths = new Set(
    listArgumentPaths(z.toJSONSchema(schema, { io: "input", unrepresentable: "any" }) as Node, []),
  );
  expect([...Object.keys(CLAIMS), ...CHOICES].sort()).toEqual([...paths].sort());
});
