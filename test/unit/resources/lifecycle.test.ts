/** The result of `check` must survive Pulumi's protobuf serialization, which cannot represent `undefined`. */
import { Struct } from "google-protobuf/google/protobuf/struct_pb";
import { acceptInputs, toResourceOutputs, refuseInputs } from "../../../providers/lifecycle/lifecycle";

const roundTripThroughProtobuf = (properties: Readonly<Record<string, unknown>>) =>
  Struct.fromJavaScript(properties as Parameters<typeof Struct.fromJavaScript>[0]).toJavaScript();

test("the engine has no value for undefined", () => {
  expect(() => roundTripThroughProtobuf({ report: undefined })).toThrow("Unexpected struct type");
});

test("undefined values are omitted from the checked inputs at any depth", () => {
  const { inputs, failures } = acceptInputs(
    { active: "target", report: "old" },
    { plan: { closes: "the rollback", steps: ["01"], undo: undefined }, report: undefined },
  );
  expect(roundTripThroughProtobuf(inputs)).toEqual({
    active: "target",
    plan: { closes: "the rollback", steps: ["01"] },
  });
  expect(failures).toEqual([]);
});

test("outputs omit undefined values and include the schema version", () => {
  expect(roundTripThroughProtobuf(toResourceOutputs({ report: undefined, timeline: [] }))).toEqual({
    schemaVersion: 5,
    timeline: [],
  });
});

test("a refusal lists every problem once and keeps the arguments", () => {
  const problem = {
    code: "java-missing",
    where: "zk-new1",
    found: "no Java",
    expected: "Java 8",
    fix: "Install it.",
  } as const;
  const { inputs, failures } = refuseInputs({ active: "target" }, [
    problem,
    { ...problem, code: "java-broken" },
    { ...problem, where: "zk-new2" },
  ]);
  expect(inputs).toEqual({ active: "target" });
  expect(failures.map(({ reason }) => reason)).toEqual([
    expect.stringContaining("zk-new1, zk-new2: found no Java"),
    expect.stringContaining("zk-new1: found no Java"),
  ]);
});
