import { buildMigrationArgs, OLD, runPreview, setServerState } from "./fake-migration";
import { buildEnsembleInput } from "../zookeeper/samples";

test("a healthy source is accepted, and one with an unknown client only with forwarding", async () => {
  expect(await runPreview(buildMigrationArgs())).toBe("accepted");
  setServerState(OLD, "serving", { client: true });
  expect(await runPreview(buildMigrationArgs())).toBe("accepted");
  expect(await runPreview(buildMigrationArgs({ forwardClientPort: false }))).toMatch(
    /foreign-clients.*10\.0\.0\.99/,
  );
});

test("a TLS port without a key store is refused", async () => {
  const target = buildEnsembleInput({ zooCfg: { secureClientPort: "2281" } });
  expect(await runPreview(buildMigrationArgs({ target }))).toContain("no ssl.keyStore.location");
});
