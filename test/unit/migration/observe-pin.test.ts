/** What counts as a lifted pin when every member had to be pinned, and one host is unreachable. */
import { ABSENT, knownFact } from "../../../core/engine/fact";
import type { Run } from "../../../core/engine/journal";
import { readWritesSincePinned } from "../../../core/migration/preflight/split-brain/abandoned-writes";
import { observePin } from "../../../core/migration/preflight/split-brain/observe-pin";
import type { MigrationContext } from "../../../core/migration/state/context";
import type { Ensemble } from "../../../core/zookeeper/server/ensemble";
import type { Writes } from "../../../core/zookeeper/server/writes-since";

jest.mock("../../../core/zookeeper/steps/fence/arm", () => ({
  readArmedFence: () => ({ blocksEveryQuorum: () => false, needsEveryMember: true }),
}));
jest.mock("../../../core/zookeeper/server/fence/fence", () => ({ readFence: async () => undefined }));
jest.mock("../../../core/zookeeper/observation/client-access", () => ({
  observeServer: async ({ name }: { name: string }) => ({
    name,
    answer: name === "zk3" ? undefined : { kind: "refused" },
  }),
}));
jest.mock("../../../core/migration/preflight/split-brain/serving-again", () => ({
  reportServersOpenToClients: async () => [],
}));
jest.mock("../../../core/migration/preflight/split-brain/abandoned-writes", () => ({
  readWritesSincePinned: jest.fn(),
}));

async function observeWithWrites(writes: Writes) {
  jest.mocked(readWritesSincePinned).mockResolvedValue(writes);
  const servers = ["zk1", "zk2", "zk3"].map((name) => ({ name, isDisabled: async () => false }));
  const from = { side: "source", servers, quorum: 2 } as unknown as Ensemble;
  return (await observePin({} as MigrationContext, from, {} as Run)).pin;
}

test("without known writes, the unreachable host leaves the pin unconfirmed", async () => {
  expect(await observeWithWrites(ABSENT)).toEqual({ state: "unconfirmed", unreachableHosts: ["zk3"] });
});

test("writes on the reachable hosts show that the pin was lifted", async () => {
  const writes = knownFact(["create /app"]);
  expect(await observeWithWrites(writes)).toMatchObject({ state: "lifted", writes });
});
