/**
 * Tests that `recover` fails fast if the waiting meta server is gone, because the shell would need minutes to give up.
 */
import { FakeRuntime } from "../runtime";
import { fakeMeta } from "./fake-meta";
import { handlers, RECORD, createPegasusStepContext } from "./step-context";

const STEP = {
  host: "pg-meta2",
  params: { metas: [{ name: "pg-meta2", port: 34601, names: [] }], record: RECORD },
};

/** Fakes two hosts whose meta servers are stopped. Running the Pegasus shell on either host fails the test. */
function fakeStoppedMetas(): FakeRuntime {
  const runtime = new FakeRuntime(["pg-meta1", "pg-meta2"]);
  for (const host of runtime.hosts.values()) fakeMeta(host, { isRunning: false });
  return runtime;
}

test("fails immediately, without starting the shell, if the meta has exited or its host is unreachable", async () => {
  const runtime = fakeStoppedMetas();
  const applyRecoverStep = () =>
    handlers["pg.recover"]!.apply(createPegasusStepContext(runtime, "pg.recover", STEP));
  await expect(applyRecoverStep()).rejects.toThrow(
    "pg-meta2: the meta server that waited for recover has ended",
  );
  runtime.host("pg-meta2").down = "no route";
  await expect(applyRecoverStep()).rejects.toThrow("no route");
});
