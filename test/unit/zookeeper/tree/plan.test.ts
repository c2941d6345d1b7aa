/** A tree move is planned without the servers that are not serving. */
import { moveTo } from "../../../../core/engine/operation";
import { stepsOf } from "../../../../core/engine/step";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { planTreeMove } from "../../../../core/migration/plan/tree";
import { ensemble, existing } from "../samples";

const from = ensembleOf("source", { ...existing, clientPort: 2181 });
const to = ensembleOf("target", ensemble());
const move = {
  operation: moveTo("target"),
  from,
  to,
  excluded: [],
  fence: { check: [], stop: [] },
} as const;

test("servers that do not serve are left out of the steps, and are named in the title", () => {
  const silent = new Set(["zk-old1", "zk-new1"]);
  const plan = planTreeMove({ ...move, roots: ["/pegasus/lab"], silent });
  expect(plan.title).toBe(
    "copy /pegasus/lab from zk-old2, zk-old3 to zk-new2, zk-new3, without zk-old1, zk-new1, not serving",
  );
  const told = JSON.stringify(stepsOf(plan));
  expect(told).toContain("zk-old2");
  expect(told).toContain("zk-new2");
  expect(told).not.toMatch(/zk-(old|new)1/);
});

test("if nothing is copied, no server of the old ensemble has to be serving", () => {
  const silent = new Set(["zk-old1", "zk-old2", "zk-old3"]);
  expect(planTreeMove({ ...move, roots: [], silent }).title).toBe(
    "move no data from zk-old1, zk-old2, zk-old3 to zk-new1, zk-new2, zk-new3",
  );
});

test("the plan ends with the copy, followed by its verification", () => {
  const steps = stepsOf(planTreeMove({ ...move, roots: ["/pegasus/lab"] }));
  const kinds = steps.map(({ kind }) => kind);
  expect(kinds.slice(kinds.indexOf("tree.copy"))).toEqual(["tree.copy", "tree.verifyCopy"]);
});
