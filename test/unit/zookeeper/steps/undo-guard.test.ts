/** Tests when an undo may discard an ensemble that was open to clients. */
import { MigrationError } from "../../../../core/engine/errors";
import { stopScript } from "../../../../core/zookeeper/server/stop-server";
import { undoGuard } from "../../../../core/zookeeper/steps/undo/undo-guard";
import { createTestContext, fakeEnsemble, FakeRuntime } from "../../runtime";
import { encodeLog } from "../protocol/recorded";
import { FakeDiskHost } from "./fake-disk-host";

const NAMES = ["zk1", "zk2", "zk3"];

/** Undoes the guard on three servers whose logs have no write of a client. */
function undoGuardStepWithFaultyServers({ unstoppable = [] as string[], corrupt = [] as string[] }) {
  const runtime = new FakeRuntime([]).withArguments({ ensemble: (side) => fakeEnsemble(side, NAMES) });
  for (const name of NAMES) {
    const host = new FakeDiskHost(name, {
      "log.1": corrupt.includes(name) ? Buffer.alloc(20, 1) : encodeLog(1n, 2n, 3n),
    });
    host.on(stopScript, () => {
      if (!unstoppable.includes(name)) return undefined;
      throw new MigrationError("fake-failure", "the stop command has no effect");
    });
    runtime.hosts.set(name, host);
  }
  const step = undoGuard.step({ ensemble: runtime.ensemble("target") }, { params: { servers: NAMES } });
  const afterTail = { has: (id: string) => id === "tail", result: () => ({ lastZxid: "2", zxid: "2" }) };
  return undoGuard.handler.undo!({ ...createTestContext(step, runtime), ...afterTail });
}

test("proceeds if the servers that are still running are fewer than a quorum", async () => {
  await expect(undoGuardStepWithFaultyServers({ unstoppable: ["zk1"] })).resolves.toBeUndefined();
});

test("refuses if a quorum may still run, although no log has a write yet", async () => {
  await expect(undoGuardStepWithFaultyServers({ unstoppable: ["zk1", "zk2"] })).rejects.toMatchObject({
    code: "writes-unknown",
  });
});

test("refuses if the logs of a quorum cannot be read", async () => {
  await expect(undoGuardStepWithFaultyServers({ corrupt: ["zk1", "zk2"] })).rejects.toMatchObject({
    code: "writes-unknown",
  });
});
