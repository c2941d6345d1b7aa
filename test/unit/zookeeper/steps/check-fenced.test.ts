/** Tests the check that the abandoned ensemble stayed stopped, and its advice in each direction of a move. */
import type { Step } from "../../../../core/engine/step";
import { DialFailed } from "../../../../core/host/contract";
import { checkFenced, checkFencedStep } from "../../../../core/zookeeper/steps/fence/check-fenced";
import { findSupervisorScript } from "../../../../core/zookeeper/discovery/supervisor";
import { createServerSockets, fakeSockets } from "../../sockets";
import { createTestContext, FakeRuntime } from "../../runtime";
import { buildEnsembleArgs } from "../samples";
import { toEnsemble } from "../../../../core/zookeeper/server/build-ensemble";
import type { ActiveSide } from "../../../../core/engine/operation";

const buildEnsembleForSide = (side: ActiveSide) =>
  toEnsemble(side, buildEnsembleArgs({ service: "systemd" }));
const createRuntime = () =>
  new FakeRuntime(["zk-new1", "zk-new2", "zk-new3"]).withArguments({ ensemble: buildEnsembleForSide });
const { handler } = checkFenced;
const applyStepAndGetErrorMessage = (step: Step) =>
  handler.apply(createTestContext(step, createRuntime())).then(
    () => "",
    (error: Error) => error.message,
  );

test("passes if every server is stopped or unreachable", async () => {
  const hosts = createRuntime();
  for (const host of hosts.hosts.values()) {
    host.dial = () =>
      Promise.reject(
        new DialFailed(host.name, "refused", { reason: "nobody listens on 2181", fix: "Start it." }),
      );
  }
  const { dial } = hosts.host("zk-new1");
  hosts.host("zk-new2").dial = (port) =>
    hosts
      .host("zk-new2")
      .readFile("/")
      .then(() => dial(port));
  hosts.host("zk-new2").down = "no route";
  const step = checkFencedStep(buildEnsembleForSide("target"), "repoint ck1");
  expect(await handler.observe(createTestContext(step, hosts))).toEqual({
    done: true,
    found: "does not serve",
  });
});

test("in a migration, advises stopping the source again", async () => {
  const forward = await applyStepAndGetErrorMessage(
    checkFencedStep(buildEnsembleForSide("source"), undefined),
  );
  expect(forward).toContain("zk-new1, zk-new2, zk-new3: the ensemble is serving");
  expect(forward).toContain("Stop it again");
});

test("names the supervisor of a running server, and the command that stops it for good", async () => {
  const hosts = createRuntime();
  const host = hosts.host("zk-new2");
  fakeSockets(host, createServerSockets());
  host.on(findSupervisorScript, () => ({ kind: "systemd", unit: "zk.service", restarts: true }));
  const applied = handler.apply(
    createTestContext(checkFencedStep(buildEnsembleForSide("source"), undefined), hosts),
  );
  await expect(applied).rejects.toThrow(
    "zk-new2 is run by systemd (zk.service): stop it by `systemctl stop zk.service`. Stop it again",
  );
});

test("in a rollback, advises stopping the target again, and says that its writes stay in its files", async () => {
  const back = await applyStepAndGetErrorMessage(checkFencedStep(buildEnsembleForSide("target"), undefined));
  expect(back).toContain("is not on the source. It stays in the files on those hosts");
  expect(back).toContain(
    "Stop it again, on each of its hosts: `echo disabled-by-pulumi-zookeeper >/opt/zookeeper/log/version-2/log.7fffffffffffffff; systemctl stop zookeeper`. Then run the same command",
  );
  expect(back).not.toContain("active: source");
});
