/**
 * Tests the user's verification commands, the pausing of writers, and the report, for every outcome of a migration. The
 * tests call the resources' functions without the Pulumi CLI. All but the last share one lab and end on the source.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { repointLifecycle } from "../../../providers/consumer-repoint";
import type { Report } from "../../../core/report/model";
import { setProgressSink } from "../../../core/migration/session/progress";
import { waitForWritableTables } from "../../lab/clickhouse";
import type { Arguments } from "../../lab/arguments";
import { Scene, captureRun } from "../direct/scene";
import { readTree, createZnodes } from "../direct/tree";
import { queryOwnServerModes } from "../harness/own-server";

const LOG = "/var/tmp/commands.log";
const METRIKA = "/etc/clickhouse-server/metrika.xml";

let scene: Scene;
let reports: string;
beforeAll(async () => {
  scene = await Scene.open("clickhouse-single");
});
afterAll(() => scene?.close());
beforeEach(async () => {
  reports = mkdtempSync(join(tmpdir(), "reports-"));
  await scene.runOnHost("ck1", `rm -f ${LOG}`);
  await waitForWritableTables(scene.lab.clickhouse);
});
afterEach(() => rmSync(reports, { recursive: true, force: true }));

const buildLoggingCommand = (text: string) => ({ run: `echo ${text} >> ${LOG}`, on: "ck1" });
const readCommandLog = () => scene.runOnHost("ck1", `cat ${LOG} 2>/dev/null || true`);

/** Builds arguments for ClickHouse with two writers and one check, whose commands each append a line to the log. */
function buildArgsWithWritersAndCheck(change: (args: Arguments) => void = () => undefined): Arguments {
  return scene.buildRawArgs((args) => {
    const lab = args["lab consumers"] as Arguments["consumers"];
    args.consumers = {
      clickhouse: {
        ...lab["clickhouse"],
        writers: {
          pause: [buildLoggingCommand("pause-offline"), buildLoggingCommand("pause-real-time")],
          resume: [buildLoggingCommand("resume-offline"), buildLoggingCommand("resume-real-time")],
        },
      },
    };
    args["verify"] = { clickhouse: [buildLoggingCommand("checked")] };
    args["onCall"] = [{ name: "Li Wei", contact: "+86 10 5555 0100" }];
    args["reports"] = reports;
    change(args);
  });
}

/** Builds a check that fails while ClickHouse is configured for the target, unless /var/tmp/fixed exists. */
const buildCheckThatFailsOnTarget = () => ({
  run: `! grep -q '<host>${scene.newEnsemble[0]?.address ?? ""}</host>' ${METRIKA} || test -e /var/tmp/fixed`,
  on: "ck1",
});

const migrateByCreatingResources = (args: Arguments) =>
  runAndCaptureProgress(async () => {
    await migrationLifecycle.create({ ...args });
    await repointLifecycle.create({ consumer: getClickHouseConsumer(args), migration: args });
  });

const rollBackByDeletingResources = (args: Arguments) =>
  runAndCaptureProgress(async () => {
    await repointLifecycle.delete("", { consumer: getClickHouseConsumer(args), migration: args });
    await migrationLifecycle.delete("", { ...args });
  });

const getClickHouseConsumer = ({ consumers }: Arguments) => ({
  name: "clickhouse",
  ...consumers["clickhouse"],
});

function runAndCaptureProgress(act: () => Promise<unknown>) {
  return captureRun(async (log) => {
    setProgressSink(({ text }) => log(text));
    await act();
  });
}

function readReports(): Report[] {
  return readdirSync(reports)
    .filter((name) => name.endsWith(".json") && !name.startsWith("plan-"))
    .sort()
    .map((name) => JSON.parse(readFileSync(join(reports, name), "utf8")) as Report);
}

const isSourceServing = async () =>
  (await queryOwnServerModes(scene.lab, scene.lab.oldEnsemble)).includes("standalone");

test("checks run before the fence and after each repointing, and writers pause in order and resume in reverse", async () => {
  const args = buildArgsWithWritersAndCheck();

  expect(await migrateByCreatingResources(args)).toMatchObject({ failed: "" });

  const expectedLog = "checked pause-offline pause-real-time checked resume-real-time resume-offline";
  expect((await readCommandLog()).split("\n").join(" ")).toBe(expectedLog);
  const [forward] = readReports();
  expect(forward).toMatchObject({ outcome: "done", onCall: [["Li Wei", "+86 10 5555 0100"]] });
  expect(forward?.verifications.map(({ shows }) => shows)).toEqual(
    expect.arrayContaining(["your verify command passes", "a replicated test table works"]),
  );
  expect(forward?.diffs.map(({ where }) => where)).toEqual([`ck1:${METRIKA}`, `ck2:${METRIKA}`]);
  expect(forward?.writePause?.seconds).toBeGreaterThan(0);
  expect(forward?.writePause?.seconds).toBeLessThan(forward?.whole.seconds ?? 0);
  expect(forward?.runs.map(({ operation }) => operation)).toEqual([
    "move to the target",
    "repoint clickhouse to the target",
  ]);
  const page = readFileSync(
    join(
      reports,
      readdirSync(reports).find((name) => name.endsWith(".html"))!,
    ),
    "utf8",
  );
  expect(page).not.toContain(readFileSync(scene.lab.inventory.hosts["ck1"]!.keyPath, "utf8").split("\n")[1]);

  const written = await createZnodes(scene.lab.inventory.new, "/since", 5);
  expect(await rollBackByDeletingResources(args)).toMatchObject({ failed: "" });

  expect((await readCommandLog()).split("\n").slice(6).join(" ")).toBe(
    "pause-offline pause-real-time checked resume-real-time resume-offline",
  );
  expect(Object.keys(await readTree(scene.lab.inventory.old))).toEqual(expect.arrayContaining(written));
  const back = readReports()[1];
  expect(back).toMatchObject({ outcome: "done" });
  expect(back?.runs.map(({ operation }) => operation)).toEqual([
    "move to the source",
    "repoint clickhouse to the source",
  ]);
});

test("a check that fails before the fence stops the migration, and the report says so", async () => {
  const args = buildArgsWithWritersAndCheck(
    (input) => (input["verify"] = { clickhouse: [{ run: "echo 0 rows; exit 3", on: "ck2" }] }),
  );

  const { failed, output } = await migrateByCreatingResources(args);

  expect(failed).toContain("ck2: echo 0 rows; exit 3 ended with exit code 3: 0 rows");
  expect(failed).toContain("[move-undone]");
  expect(output).not.toMatch(/pause writers|stop \(|freeze the/);
  expect(await readCommandLog()).toBe("");
  expect(await isSourceServing()).toBe(true);
  expect(readReports()).toMatchObject([{ outcome: "undone", error: expect.stringContaining("0 rows") }]);
});

test("after a failed restart or check, ClickHouse 18.16 stays fenced, both options are shown, and up resumes after the fix", async () => {
  await scene.close();
  scene = await Scene.open("clickhouse-single", { clickhouseVersion: "18.16" });
  const addFailingCheck = (input: Arguments) =>
    (input["verify"] = { clickhouse: [buildCheckThatFailsOnTarget(), buildLoggingCommand("checked")] });
  const args = buildArgsWithWritersAndCheck(addFailingCheck);
  const retryRepoint = () =>
    runAndCaptureProgress(() =>
      repointLifecycle.update("", {}, { consumer: getClickHouseConsumer(args), migration: args }),
    );
  const wrong = buildArgsWithWritersAndCheck((input) => {
    addFailingCheck(input);
    Object.assign(input.consumers["clickhouse"]!, { restart: "echo no such unit >&2; exit 5" });
  });

  expect((await migrateByCreatingResources(wrong)).failed).toMatch(
    /no such unit.*\[consumer-stays-fenced\]/s,
  );
  expect(await isSourceServing()).toBe(false);

  // Retries with `args`, which has the correct restart command, so that only the check fails.
  const { failed, output } = await retryRepoint();
  expect(output + failed).not.toContain("no such unit");
  expect(failed).toMatch(/pulumi up.*pulumi destroy.*\[consumer-stays-fenced\]/s);
  expect(await readCommandLog()).toBe("checked\npause-offline\npause-real-time");
  expect(readReports()).toMatchObject([
    { outcome: "not finished", error: expect.stringContaining("[consumer-stays-fenced]") },
  ]);

  await scene.runOnHost("ck1", "touch /var/tmp/fixed");
  expect(await retryRepoint()).toMatchObject({ failed: "" });
  expect((await readCommandLog()).split("\n").slice(3).join(" ")).toBe(
    "checked resume-real-time resume-offline",
  );
  expect(readReports()).toMatchObject([{ outcome: "done" }]);
  await waitForWritableTables(scene.lab.clickhouse);
});
