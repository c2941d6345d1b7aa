/** The rules that depend on which resources a program declares, around a fake resource. */
import { UNKNOWN_VALUE } from "../../../core/arguments/unknown-values";
import { serveLifecycle } from "../../../providers/lifecycle/serve";
import { createFakeCommand } from "./fake-command";
import type { Lifecycle, Properties } from "../../../providers/lifecycle/lifecycle";
import { buildEnsembleInput, buildHostArgs, EXISTING_ENSEMBLE } from "../zookeeper/samples";

function createFakeLifecycle() {
  const remove = jest.fn();
  const check = async (_olds: Properties, inputs: Properties) => ({ inputs, failures: [] });
  const create = async (outs: Properties) => ({ id: "id", outs });
  const fake = { check, create, delete: remove } as unknown as Lifecycle;
  return { remove, lifecycle: serveLifecycle("migration", fake, createFakeCommand()) };
}

test.each([
  ["before its replacement", ["check"], 0],
  ["after its replacement", ["check", "create"], 1],
  ["by destroy", [], 1],
])("deleting a resource %s, after the calls %j, reaches it %d times", async (_, calls, deletions) => {
  const { remove, lifecycle } = createFakeLifecycle();
  const properties = { selfUrn: "data" };
  await lifecycle.check({}, { selfUrn: "another" });
  if (calls.includes("check")) await lifecycle.check({}, properties);
  if (calls.includes("create")) await lifecycle.create(properties);
  await lifecycle.delete("id", properties);
  expect(remove).toHaveBeenCalledTimes(deletions);
});

test.each([
  ["the same ensembles", EXISTING_ENSEMBLE, 0],
  ["another source", { hosts: buildHostArgs(["old"], "10.0.1.11") }, 1],
])("a stored URN that differs, as after a rename, with %s", async (_, source, deletions) => {
  const { remove, lifecycle } = createFakeLifecycle();
  await lifecycle.check({}, { selfUrn: "new", source: EXISTING_ENSEMBLE, target: buildEnsembleInput() });
  await lifecycle.delete("id", { selfUrn: "old", source, target: buildEnsembleInput() });
  expect(remove).toHaveBeenCalledTimes(deletions);
});

test("check stores every list of hosts as a map, which is unknown while one of its names is", async () => {
  const { lifecycle } = createFakeLifecycle();
  const { inputs } = await lifecycle.check(
    {},
    {
      source: { hosts: ["zk-old1"] },
      target: { hosts: ["zk-new1", UNKNOWN_VALUE], files: { jaas: { hosts: ["zk-new1"] } } },
      consumers: [{ kind: "pegasus", metas: ["meta1"] }],
    },
  );
  expect(inputs).toMatchObject({
    source: { hosts: { "zk-old1": { connection: { host: "zk-old1" } } } },
    target: { hosts: UNKNOWN_VALUE, files: { jaas: { hosts: ["zk-new1"] } } },
    consumers: [{ metas: { meta1: { connection: { host: "meta1" } } } }],
  });
});

test("check takes a connect string, and a series for the version", async () => {
  const distribution = { path: "apache-zookeeper-3.9.6-bin.tar.gz" };
  const { inputs } = await createFakeLifecycle().lifecycle.check(
    {},
    { source: { hosts: "zk-old1:2182/kafka" }, target: { hosts: "zk-new1,", version: 3.9, distribution } },
  );
  expect(inputs).toMatchObject({
    source: { hosts: { "zk-old1": { connection: { host: "zk-old1" } } }, clientPort: 2182 },
    target: { hosts: { "zk-new1": { connection: { host: "zk-new1" } } }, version: "3.9.6" },
  });
});

describe("a second migration", () => {
  const toTree = (root: string) => ({ strategy: { kind: "tree", roots: [root] } });
  const TREE = toTree("/pegasus");
  const FIRST = { source: EXISTING_ENSEMBLE, target: buildEnsembleInput() };
  const SECOND = {
    source: { hosts: buildHostArgs(["old"], "10.0.1.11") },
    target: buildEnsembleInput({ hosts: buildHostArgs(["new"], "10.0.1.21") }),
  };

  test.each([
    ["between other ensembles", {}, {}, false],
    ["to the same target", {}, { target: FIRST.target }, true],
    ["from the same source", {}, { source: FIRST.source }, true],
    ["from the first one's target", {}, { source: FIRST.target }, true],
    ["from the target of a finalized one", { finalized: true }, { source: FIRST.target }, false],
    ["of another part of the same source", TREE, { ...toTree("/pegasus2"), source: FIRST.source }, false],
    ["of the same part of the same source", TREE, { ...TREE, source: FIRST.source }, true],
    ["of a subtree of that part", TREE, { ...toTree("/pegasus/a"), source: FIRST.source }, true],
    ["that stays on its source", {}, { target: FIRST.target, active: "source" }, true],
    ["between the same ensembles", TREE, { ...TREE, ...FIRST }, true],
  ])("%s", async (_, first, second, isRefused) => {
    const { lifecycle } = createFakeLifecycle();
    await lifecycle.check({}, { ...FIRST, ...first, selfUrn: "first" });
    const { failures } = await lifecycle.check({}, { ...SECOND, ...second, selfUrn: "second" });
    expect(JSON.stringify(failures).includes("[migrations-overlap]")).toBe(isRefused);
  });
});
