import { MigrationError, Refusal } from "../../../core/engine/errors";
import { activate, advise, OR, repair, SAME_COMMAND } from "../../../core/engine/remedy";

const ADVICE = advise`Bring ${repair(["zk1"], "it")} back, and run ${SAME_COMMAND}.
  ${OR}Or run ${activate("source")}.`;

test("one template gives both the text and the alternative remedies", () => {
  expect(ADVICE).toEqual({
    fix: "Bring it back, and run the same command. Or run pulumi config set active source && pulumi up.",
    remedies: [
      [{ kind: "repair", hosts: ["zk1"] }, { kind: "retry" }],
      [
        { kind: "set", setting: "active", value: "source" },
        { kind: "run", command: "pulumi up" },
      ],
    ],
  });
});

test("an error renders its own advice, and keeps that of the problems that have caused it", () => {
  const cause = new Refusal([{ code: "fake-failure", where: "zk1", found: "a", expected: "b", ...ADVICE }]);
  const advice = advise`Run ${SAME_COMMAND}.`;
  const error = new MigrationError("fake-outer", "It failed.", { cause, advice });
  expect([error.text, error.advice]).toEqual(["It failed. Run the same command.", [ADVICE, advice]]);
});
