import {
  buildMigrationArgs,
  fake,
  INHERITED_FROM_3_4,
  OLD,
  runPreview,
  setServerState,
} from "./fake-migration";
import { setProgressSink } from "../../../core/migration/session/progress";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../zookeeper/samples";

test("a healthy source is accepted, and one with an unknown client only with forwarding", async () => {
  expect(await runPreview(buildMigrationArgs())).toBe("accepted");
  setServerState(OLD, "serving", { client: true });
  expect(await runPreview(buildMigrationArgs())).toBe("accepted");
  expect(await runPreview(buildMigrationArgs({ forwardClientPort: false }))).toMatch(
    /10\.0\.0\.99.*foreign-clients/,
  );
});

test("a TLS port without a key store is refused", async () => {
  const target = buildEnsembleInput({ zooCfg: { secureClientPort: "2281" } });
  expect(await runPreview(buildMigrationArgs({ target }))).toContain("no ssl.keyStore.location");
});

test.each([
  [["java-missing"], {}],
  [["java-missing", "foreign-clients"], { forwardClientPort: false }],
])("the installation's problems come before the migration's own: %j", async (codes, change) => {
  setServerState(OLD, "serving", { client: true });
  const { failures } = await migrationLifecycle.check(
    {},
    {
      ...change,
      source: EXISTING_ENSEMBLE,
      target: buildEnsembleInput({ zooCfg: INHERITED_FROM_3_4 }),
      reports: fake.folder,
      installProblems: [
        { code: "java-missing", where: "zk-new1", found: "none", expected: "Java", fix: "Install it." },
      ],
    },
  );
  expect(failures.map(({ reason }) => /\[([\w-]+)\]$/.exec(reason)?.[1])).toEqual(codes);
});

test("the preview says how long the migration and a rollback take, and stores the warning for destroy", async () => {
  const lines: string[] = [];
  setProgressSink(({ text }) => lines.push(text));
  const target = buildEnsembleInput({ zooCfg: INHERITED_FROM_3_4 });
  const news = { source: EXISTING_ENSEMBLE, target, reports: fake.folder, reviewing: true };
  const { inputs } = await migrationLifecycle.check({}, news);
  expect(lines.join("\n")).toMatch(/^Duration +the migration takes about 2 min, a rollback about 2 min$/m);
  // An estimate varies between previews, so it must not be a part of what `up` compares.
  expect(JSON.stringify(inputs)).not.toContain("the migration takes");
  expect(lines.join("\n")).toMatch(
    /\nMove .*\nWRITES PAUSE .*gives up after.*\nClients .*\nDisconnects [^]*\nRollback .*$/,
  );
  expect(inputs["onDestroy"]).toContain("ROLL BACK");
});
