/** Tests that the repointing fails if a fenced server has run, and otherwise continues, even if the run starts over. */
import {
  checkNoneWasStarted,
  checkNoneWasStartedStep,
} from "../../../core/consumers/clickhouse/steps/check-none-was-started";
import { fakeConsumerRuntime } from "../consumers/fake-move";
import { createTestContext } from "../runtime";
import { FORWARD } from "./fake-server";

/** @param ranOn for each server that was found running while fenced, a description of its ZooKeeper connection */
function createStepContext(ranOn: Readonly<Record<string, string>>) {
  const step = checkNoneWasStartedStep(FORWARD);
  const results = new Map(
    ["ck1", "ck2"].map((name) => [`clickhouse ${name} is down`, ranOn[name] ? { ranOn: ranOn[name] } : {}]),
  );
  return {
    ...createTestContext(step, fakeConsumerRuntime(FORWARD, ["ck1"])),
    result: (id: string) => results.get(id)!,
  };
}

const applyCheckStep = async (ranOn: Readonly<Record<string, string>>) =>
  checkNoneWasStarted.handler.apply(createStepContext(ranOn));

test("passes if all servers stayed down, even when applied without observing first", async () => {
  await expect(applyCheckStep({})).resolves.toBeUndefined();
});

test("names a server that ran on the abandoned ensemble, and its connection", async () => {
  const refused = expect(applyCheckStep({ ck2: "connected to 10.0.0.11:2181" })).rejects;
  await refused.toThrow("ck2 (connected to 10.0.0.11:2181) was started after it was fenced");
});
