import { migration, OLD, preview, runs } from "./fake-migration";
import { ensembleInput } from "../zookeeper/samples";

test("a healthy source is accepted, and one with an unknown client is refused", async () => {
  expect(await preview(migration())).toBe("accepted");
  runs(OLD, "serving", { client: true });
  expect(await preview(migration())).toContain("10.0.0.99");
});

test("a TLS port without a key store is refused", async () => {
  const target = ensembleInput({ zooCfg: { secureClientPort: "2281" } });
  expect(await preview(migration({ target }))).toContain("no ssl.keyStore.location");
});
