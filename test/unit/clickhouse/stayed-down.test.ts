/** If a server ran that had to stay down, the repointing stops. Otherwise it continues, even if the run starts over. */
import {
  checkNoneWasStarted,
  checkNoneWasStartedStep,
} from "../../../core/consumers/clickhouse/steps/check-none-was-started";
import { runtimeOf } from "../consumer-scene";
import { contextOf } from "../runtime";
import { FORWARD } from "./scene";

/** @param ranOn what we saw of each server that had to be stopped again */
function contextAfter(ranOn: Readonly<Record<string, string>>) {
  const step = checkNoneWasStartedStep(FORWARD);
  const results = new Map(
    ["ck1", "ck2"].map((name) => [`clickhouse ${name} is down`, ranOn[name] ? { ranOn: ranOn[name] } : {}]),
  );
  return { ...contextOf(step, runtimeOf(FORWARD, ["ck1"])), result: (id: string) => results.get(id)! };
}

const apply = async (ranOn: Readonly<Record<string, string>>) =>
  checkNoneWasStarted.handler.apply(contextAfter(ranOn));

test("all were down: carried out without a look, as by a run that starts over, it lets the run go on", async () => {
  await expect(apply({})).resolves.toBeUndefined();
});

test("one ran on what is left: it is named, with what it was connected to and the rollback", async () => {
  const refused = expect(apply({ ck2: "connected to 10.0.0.11:2181" })).rejects;
  await refused.toThrow("ck2 (connected to 10.0.0.11:2181) was started after it was fenced");
});
