import { migration, OLD, preview, runs } from "./fake-migration";
import { ensembleInput } from "../zookeeper/samples";

test("a healthy source is accepted, and one with an unknown client is refused", async () => {
  expect(await preview(migration())).toBe("accepted");
  runs(OLD, "serving", { client: true });
  expect(await preview(migration())).toContain("10.0.0.99");
});

test("a TLS port would stay open while the target follows, so live is refused", async () => {
  const target = ensembleInput({ zooCfg: { secureClientPort: "2281" } });
  expect(await preview(migration({ target, strategy: "live" }))).toContain("secureClientPort=2281");
  expect(await preview(migration({ target }))).toBe("accepted");
});

test("a target that requires a login would refuse the test write in the pause, so snapshot is refused", async () => {
  const target = ensembleInput({ zooCfg: { sessionRequireClientSASLAuth: "true" } });
  expect(await preview(migration({ target, strategy: "snapshot" }))).toContain(
    "sessionRequireClientSASLAuth=true",
  );
  expect(await preview(migration({ target, strategy: "live" }))).toBe("accepted");
});
