/**
 * Tests the user's verification commands, the pausing of writers, and the report, with ClickHouse 18.16, which cannot
 * reload its configuration and has to be restarted. The tests call the resources' functions without the Pulumi CLI,
 * and each continues from the state that the previous test left.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { migrationLifecycle } from "../../../providers/zk-data-migration";
import { repointLifecycle } from "../../../providers/consumer-repoint";
import { quote } from "../../../core/engine/commands";
import type { Report } from "../../../core/report/model";
import { setProgressSink } from "../../../core/migration/session/progress";
import { waitForWritableTables } from "../../lab/clickhouse";
import type { Arguments } from "../../lab/arguments";
import { expectWriterRowsOnAllReplicas, insertClickHouseRow } from "../direct/rows";
import { Scene, captureRun } from "../direct/scene";
import { queryOwnServerModes } from "../harness/own-server";

const LOG = "/var/tmp/commands.log";
const METRIKA = "/etc/clickhouse-server/metrika.xml";

let scene: Scene;
let reports: string;
beforeAll(async () => {
  scene = await Scene.open("clickhouse-single", { clickhouseVersion: "18.16" });
});
afterAll(() => scene?.close());
beforeEach(async () => {
  reports = mkdtempSync(join(tmpdir(), "reports-"));
  await scene.runOnHost("ck1", `rm -f ${LOG}`);
  await waitForWritableTables(scene.lab.clickhouse);
});
afterEach(() => rmSync(reports, { recursive: true, force: true }));

const buildLoggingCommand = (text: string) => ({ run: `echo ${text} >> ${LOG}`, on: "ck1" });
/** A path that a shell would not leave alone if it became a part of a command. */
const SAVEPOINT = "/save points/it's $(false)";
const PAUSE_WITH_SAVEPOINT = { run: `echo pause-real-time >> ${LOG} && echo ${quote(SAVEPOINT)}`, on: "ck1" };
const RESUME_FROM_SAVEPOINT = {
  run: `test "$PAUSE_OUTPUT" = ${quote(SAVEPOINT)} && echo resume-real-time >> ${LOG}`,
  on: "ck1",
};
const readCommandLog = () => scene.runOnHost("ck1", `cat ${LOG} 2>/dev/null || true`);

/** Builds arguments for ClickHouse with two writers and one check, whose commands each append a line to the log. */
function buildArgsWithWritersAndCheck(change: (args: Arguments) => void = () => undefined): Arguments {
  return scene.buildRawArgs((args) => {
    const lab = args["lab consumers"] as Arguments["consumers"];
    args.consumers = {
      clickhouse: {
        ...lab["clickhouse"],
        writers: {
          pause: [buildLoggingCommand("pause-offline"), PAUSE_WITH_SAVEPOINT],
          resume: [buildLoggingCommand("resume-offline"), RESUME_FROM_SAVEPOINT],
          check: [buildLoggingCommand("writing")],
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

test("a check that fails before the fence stops the migration, and the report says so", async () => {
  const args = buildArgsWithWritersAndCheck(
    (input) => (input["verify"] = { clickhouse: [{ run: "echo 0 rows; exit 3", on: "ck2" }] }),
  );

  const { failed, output } = await migrateByCreatingResources(args);

  expect(failed).toContain("ck2: echo 0 rows; exit 3 ended with exit code 3: 0 rows");
  expect(failed).toContain("[move-undone]");
  expect(output).not.toMatch(/pause writers|stop \(|(freeze|pause) the source/);
  expect(await readCommandLog()).toBe("");
  expect(await isSourceServing()).toBe(true);
  expect(readReports()).toMatchObject([{ outcome: "undone", error: expect.stringContaining("0 rows") }]);
});

test("after a failed restart or check, ClickHouse stays fenced, both options are shown, and up resumes after the fix", async () => {
  await insertClickHouseRow(scene.lab.clickhouse, "over", 1);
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
  expect(failed).toMatch(/pulumi up.*config set active source.*\[consumer-stays-fenced\]/s);
  expect(await readCommandLog()).toBe("checked\npause-offline\npause-real-time");
  expect(readReports()).toMatchObject([
    { outcome: "not finished", error: expect.stringContaining("[consumer-stays-fenced]") },
  ]);

  await scene.runOnHost("ck1", "touch /var/tmp/fixed");
  expect(await retryRepoint()).toMatchObject({ failed: "" });
  expect((await readCommandLog()).split("\n").slice(3).join(" ")).toBe(
    "checked resume-real-time resume-offline writing",
  );
  await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "over", 1);

  expect(readReports()).toMatchObject([{ outcome: "done", onCall: [["Li Wei", "+86 10 5555 0100"]] }]);
  const [report] = readReports();
  expect(report?.verifications.map(({ shows }) => shows)).toEqual(
    expect.arrayContaining([
      "your verify command passes",
      "your check of the writers passes",
      "a replicated test table works",
    ]),
  );
  expect(report?.diffs.map(({ where }) => where)).toEqual([`ck1:${METRIKA}`, `ck2:${METRIKA}`]);
  expect(report?.writePause?.seconds).toBeGreaterThan(0);
  expect(report?.writePause?.seconds).toBeLessThan(report?.whole.seconds ?? 0);
  // The jobs have also waited for the failed check and its repetition, while ClickHouse accepted writes.
  expect(report?.stoppedJobs).toMatchObject([{ name: "clickhouse" }]);
  expect(report?.stoppedJobs[0]?.seconds).toBeGreaterThan(report?.writePause?.seconds ?? Infinity);
  const page = readdirSync(reports).find((name) => name.endsWith(".html"))!;
  const privateKey = readFileSync(scene.lab.inventory.hosts["ck1"]!.keyPath, "utf8");
  expect(readFileSync(join(reports, page), "utf8")).not.toContain(privateKey.split("\n")[1]);
});

test("the rollback pauses the writers in order and resumes them in reverse, and pauseMode: stopped stops ClickHouse first", async () => {
  await insertClickHouseRow(scene.lab.clickhouse, "over", 2);
  const args = buildArgsWithWritersAndCheck((input) =>
    Object.assign(input.consumers["clickhouse"]!, { pauseMode: "stopped" }),
  );

  const { failed, output } = await rollBackByDeletingResources(args);

  expect(failed).toBe("");
  expect(output).toMatch(/stop ClickHouse[^]*(freeze|pause) the (source|target)/);
  expect((await readCommandLog()).split("\n").join(" ")).toBe(
    "pause-offline pause-real-time checked resume-real-time resume-offline writing",
  );
  await expectWriterRowsOnAllReplicas(scene.lab.clickhouse, "over", 2);
  expect(readReports()).toMatchObject([
    {
      outcome: "done",
      runs: [
        { operation: "move to the source" },
        { operation: "repoint clickhouse to the source" },
        { operation: "maintenance", title: "record that the source serves" },
        { operation: "maintenance", title: "release both ensembles" },
      ],
    },
  ]);
});

test("a check of the jobs that never passes leaves them running and names the rollback, and up repeats only the check", async () => {
  const check = [{ run: 'test "$RESUMED_AT" -le "$(date +%s)" && test -e /var/tmp/writing', on: "ck1" }];
  const args = buildArgsWithWritersAndCheck((input) =>
    Object.assign(input.consumers["clickhouse"]!["writers"]!, { check, checkTimeoutSeconds: 3 }),
  );
  const allCommands = "checked pause-offline pause-real-time checked resume-real-time resume-offline";

  const { failed, output } = await migrateByCreatingResources(args);

  expect(failed).toMatch(/\[writers-check-failed\].*config set active source.*\[consumer-not-restarted\]/s);
  expect(failed).not.toContain("WRITES ARE PAUSED");
  expect(output).toMatch(
    /WRITES PAUSED: the jobs of clickhouse[^]*WRITES RESUMED: the jobs of clickhouse, after/,
  );
  expect((await readCommandLog()).split("\n").join(" ")).toBe(allCommands);

  await scene.runOnHost("ck1", "touch /var/tmp/writing");
  const retry = await runAndCaptureProgress(() =>
    repointLifecycle.update("", {}, { consumer: getClickHouseConsumer(args), migration: args }),
  );
  expect(retry.failed).toBe("");
  expect((await readCommandLog()).split("\n").join(" ")).toBe(allCommands);
});
