import { defineProblem, formatTruncatedList, MigrationError, Refusal } from "../../../core/engine/errors";
import { StepFailed } from "../../../core/engine/execute";
import type { Step } from "../../../core/engine/step";

const javaMissingProblem = defineProblem("java-missing", (where: string) => ({
  where,
  found: "no java",
  expected: "Java 8",
  fix: "Install it.",
}));

test("each problem of a refusal ends with its code, once", () => {
  const refusal = new Refusal([
    javaMissingProblem("zk1"),
    { ...javaMissingProblem("zk2"), code: "java-too-old" },
  ]);
  expect(refusal).toMatchObject({
    code: "java-too-old",
    message:
      "zk1: found no java; expected Java 8. Install it. [java-missing]\n" +
      "zk2: found no java; expected Java 8. Install it. [java-too-old]",
  });
});

test("a failed step adds its host, description and id, and keeps the code and problems of the cause", () => {
  const step = { id: "start zk1", host: "zk1", description: "start" } as Step;
  expect(new StepFailed(step, new Refusal([javaMissingProblem("zk1")]))).toMatchObject({
    code: "java-missing",
    step: "start zk1",
    problems: [javaMissingProblem("zk1")],
    message: "zk1: start: zk1: found no java; expected Java 8. Install it. [java-missing]",
  });
});

test.each([
  ["Start it.", "Start it. [server-down]"],
  ["Start it:\n  zkServer.sh start", "Start it:\n  zkServer.sh start\n[server-down]"],
])("the code is never a part of a command to copy, or of a quoted text: %j", (text, message) => {
  const error = new MigrationError("server-down", text);
  expect([error.message, error.text]).toEqual([message, text]);
});

test("a long list is truncated", () => {
  expect([2, 3].map((limit) => formatTruncatedList(["a", "b", "c"], limit))).toEqual([
    "a, b and 1 more",
    "a, b, c",
  ]);
});
