/**
 * An installation claims no directory that holds unrelated files, and a removal deletes no unrelated file. The scripts
 * run in a real shell.
 */
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { stepsOf } from "../../../../core/engine/step";
import { ensembleSchema } from "../../../../core/zookeeper/config/args";
import { checkFolders } from "../../../../core/zookeeper/steps/install/check-folders";
import { planRemoval } from "../../../../core/zookeeper/steps/install/plan-removal";
import { remove, removeStep } from "../../../../core/zookeeper/steps/install/remove";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import { shellHost } from "../../shell";
import { contextOf, FakeRuntime } from "../../runtime";
import { ensemble, ensembleInput } from "../samples";
import { RENAMED_MYID } from "../../../../core/zookeeper/server/disable";

const HOME = "opt/apache-zookeeper-3.7.1-bin";
let top: string;
beforeEach(() => (top = realpathSync(mkdtempSync(join(tmpdir(), "folders-")))));
afterEach(() => rmSync(top, { recursive: true }));

function files(...paths: readonly string[]): void {
  for (const path of paths) {
    mkdirSync(dirname(join(top, path)), { recursive: true });
    writeFileSync(join(top, path), "");
  }
}

function at(change: Record<string, string> = {}) {
  const folders = { installDir: "opt", dataDir: "data", dataLogDir: "txn", logDir: "logs", ...change };
  return ensemble(Object.fromEntries(Object.entries(folders).map(([name, path]) => [name, join(top, path)])));
}

async function found(change?: Record<string, string>): Promise<string[]> {
  const problems = await checkFolders(shellHost("zk1"), at(change));
  return problems.map((one) => one.found.replaceAll(`${top}/`, ""));
}

const OURS = [
  ...[
    "data/myid.stopped",
    "data/version-2/snapshot.1",
    "data/version-2.aside-1/log.1",
    "data/zookeeper_server.pid",
  ],
  ...[
    "data/.pulumi-zookeeper-staging/fold.cfg",
    "txn/version-2/log.1",
    "logs/zookeeper.log.3",
    "logs/gc.log.0",
  ],
  "logs/zookeeper-zookeeper-server-zk1.out",
];

test("refuses a system directory as an ensemble's directory", () => {
  const parsed = ensembleSchema.safeParse(
    ensembleInput({ dataDir: "/", logDir: "/var/log", removeData: true }),
  );
  expect(parsed.success).toBe(false);
});

test.each([
  ["/var//log/.", false],
  ["/var/lib/pulumi-zookeeper/logs", false],
  ["/var/log/zookeeper", true],
  ["/data", true],
])("%s is accepted: %s", (logDir, isAccepted) => {
  expect(ensembleSchema.safeParse(ensembleInput({ logDir })).success).toBe(isAccepted);
});

test("accepts directories that are new or hold only an ensemble's leftovers", async () => {
  expect(await found()).toEqual([]);
  files(...OURS, "data/lost+found/1");
  expect(await found()).toEqual([]);
});

test("reports unrelated files, even behind a symbolic link", async () => {
  files("shared/mysql/ibdata1", "logs/syslog");
  symlinkSync(join(top, "shared"), join(top, "data"));
  expect(await found()).toEqual([
    "unrelated files, such as shared/mysql, shared/mysql/ibdata1",
    "unrelated files, such as logs/syslog",
  ]);
});

test("lets directories coincide or contain each other and the release, but nothing else", async () => {
  const nested = { dataDir: "opt", dataLogDir: "opt", logDir: "opt/var/logs" };
  files("opt/myid", `${HOME}/bin/zkServer.sh`, "opt/var/logs/gc.log");
  expect(await found(nested)).toEqual([]);
  files("opt/var/mail");
  expect(new Set(await found(nested))).toEqual(new Set(["unrelated files, such as opt/var/mail"]));
});

test("refuses a directory that resolves to a system directory, into the release or into the data", async () => {
  files(`${HOME}/data/myid`);
  symlinkSync("/var/tmp", join(top, "txn"));
  symlinkSync(join(top, HOME, "data"), join(top, "data"));
  expect(await found()).toEqual([
    expect.stringContaining("inside the release"),
    "the system directory /var/tmp",
  ]);
  const inData = { dataDir: "a", dataLogDir: "a", logDir: "a/version-2/logs" };
  expect(await found(inData)).toEqual([expect.stringContaining("inside ZooKeeper's own files in dataDir")]);
});

test("does not refuse an installed ensemble's directory because of files that were added later", async () => {
  files("data/notes", "logs/notes", `${HOME}/conf/zoo.cfg`);
  writeFileSync(join(top, HOME, "conf/zoo.cfg"), `dataDir=${top}/data\n`);
  writeFileSync(join(top, HOME, "conf/java.env"), `export ZOO_LOG_DIR='${top}/logs'\n`);
  expect(await found()).toEqual([]);
});

test("removeData removes the ensemble's own files, and a directory only if it is then empty", async () => {
  mkdirSync(join(top, "disk"));
  symlinkSync(join(top, "disk"), join(top, "data"));
  files(...OURS, `${HOME}/bin/zkServer.sh`, "data/mysql/version-2", "logs/syslog");
  const args = { ...at(), removeData: true };
  const step = stepsOf(planRemoval(args, ensembleOf("target", args), { servers: [] })).at(-1)!;
  const runtime = new FakeRuntime([]).having({ installed: () => args });
  runtime.hosts.set(step.host, shellHost(step.host));
  const context = contextOf(step, runtime);
  expect(await remove.handler.observe(context)).toMatchObject({ done: false });
  await remove.handler.apply(context);
  expect(await remove.handler.observe(context)).toMatchObject({ done: true });
  const left = readdirSync(top, { recursive: true, encoding: "utf8" }).filter(
    (path) => !path.startsWith("data"),
  );
  expect(left.sort()).toEqual(["disk", "disk/mysql", "disk/mysql/version-2", "logs", "logs/syslog", "opt"]);
});

test("removeData leaves the operator's copies of ZooKeeper's files", async () => {
  const copies = [
    "data/myid.orig",
    "data/version-2.tar.gz",
    "logs/zookeeper.log.incident",
    "txn/version-2.bak/log.1",
  ];
  files(...OURS, `data/${RENAMED_MYID}`, ...copies);
  const args = { ...at(), removeData: true };
  const step = removeStep(args, "zk-new1");
  const runtime = new FakeRuntime([]).having({ installed: () => args });
  runtime.hosts.set(step.host, shellHost(step.host));
  await remove.handler.apply(contextOf(step, runtime));
  const left = readdirSync(top, { recursive: true, encoding: "utf8" });
  expect(left.sort()).toEqual([...copies, "data", "logs", "txn", "txn/version-2.bak"].sort());
});
