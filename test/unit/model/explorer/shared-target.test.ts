/** A subtree moves to a target that has an owner's policy and a second tenant. The grids named `shared-…` add kills and faults. */
import "../operator";
import { OPEN_ACL } from "../../../../core/zookeeper/protocol/client/records";
import { commitWrites, type Write } from "../znodes";
import { listErrorCodes } from "./driver";
import { formatSequence, parseCommand, parseSequence } from "./sequence";
import { ROOT } from "./shared-target";
import { createSimulator, formatViolation } from "./simulation";

const simulate = createSimulator();

test.each(["lent", "open"])(
  "with the policy %s, it moves there and back, and leaves nothing",
  async (policy) => {
    const text = `existing=true shared=${policy}; up active=target; up active=source; up active=target; destroy`;
    const stack = await simulate(parseSequence(text));
    expect(stack.failures).toEqual([]);
    expect(formatSequence(stack)).toBe(text);
    expect(stack.visits.map(({ end }) => end)).toEqual(Array(4).fill("succeeded"));
    expect(stack.driver.ledger.shared?.isAsItBegan).toBe(true);
  },
);

test.each([
  ["locked", "target-root-not-creatable"],
  ["tight-quota", "quota-too-small"],
  ["tight-heap", "heap-too-small"],
])("the policy %s is refused by the preview, and by an up without one", async (policy, code) => {
  const stack = await simulate(parseSequence(`existing=true shared=${policy}; up`));
  const { preview } = await stack.perform(parseCommand("preview active=target"));
  expect(listErrorCodes(preview!.error)).toContain(code);
  const { error } = await stack.driver.up({ configuration: { ...stack.configuration, active: "target" } });
  expect(listErrorCodes(error)).toContain(code);
  const { shared } = stack.driver.ledger;
  expect([shared?.findDisturbance(), shared?.isAsItBegan]).toEqual([undefined, true]);
});

test("destroy leaves the root to a job that writes there, names its znode, and succeeds once it has gone", async () => {
  const stack = await simulate(
    parseSequence("existing=true shared=lent; up active=target acceptForeignClients=true; start-job steady"),
  );
  const { outcome } = await stack.perform(parseCommand("destroy"));
  expect(outcome?.error).toMatch(new RegExp(`${ROOT}/job.*\\[hand-back-root-in-use\\]`, "s"));
  await stack.run(parseCommand("stop-job"));
  await stack.run(parseCommand("destroy"));
  expect([stack.failures, stack.visits.at(-1)?.end]).toEqual([[], "succeeded"]);
});

test.each<[string, Write, string]>([
  [
    "an ACL",
    { type: "setACL", path: ROOT, acl: OPEN_ACL },
    "one owner: an ACL of the target's owner was changed",
  ],
  [
    "a znode",
    { type: "setData", path: "/shared", data: null },
    "one owner: a znode of the target's owner was changed",
  ],
  [
    "the quota",
    {
      type: "setData",
      path: "/zookeeper/quota/shared/zookeeper_limits",
      data: Buffer.from("countHardLimit=1"),
    },
    "one owner: a write of the tenant fails",
  ],
])("the explorer notices a change of %s", async (_, write, violation) => {
  const stack = await simulate(parseSequence("existing=true shared=lent; up"));
  expect(commitWrites(stack.driver.cluster, "target", [write], ["owner:owner-secret"])).toBeUndefined();
  await stack.run(parseCommand("up"));
  expect(stack.failures.map(formatViolation)).toEqual([violation]);
});
