/** Tests disabling a server in real directories. The end-to-end tests verify that ZooKeeper then refuses to start. */
import { execFileSync, spawnSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  INVALID_LOG,
  INVALID_LOG_DIR,
  parseFileName,
  BACKUP_NAME_REGEX,
  INVALID_LOG_PATTERN,
} from "../../../core/zookeeper/protocol/files/file-name";
import {
  isDisabled,
  disableServer,
  enableServer,
  formatDisableCommand,
  formatEnableCommand,
  enableServerScript,
  RENAMED_MYID,
} from "../../../core/zookeeper/server/disable";
import { createShellHost } from "../../unit/shell";
import { readShellText } from "../../../core/host/script";

const SCRIPTS = ["disable-server.sh", "enable-server.sh", "is-disabled.sh"];

const host = createShellHost("zk1", SCRIPTS);
let directories: { dataDir: string; dataLogDir: string; alone: boolean };
let myid: string;
beforeEach(() => {
  const root = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-keep-down-"));
  directories = { dataDir: join(root, "data"), dataLogDir: join(root, "log"), alone: false };
  for (const dir of [directories.dataDir, directories.dataLogDir])
    mkdirSync(join(dir, "version-2"), { recursive: true });
  myid = join(directories.dataDir, "myid");
  writeFileSync(myid, "2\n");
});
afterEach(() => rmSync(join(directories.dataDir, ".."), { recursive: true }));

const listDataDirEntries = () => [
  ...readdirSync(directories.dataDir),
  ...readdirSync(join(directories.dataLogDir, "version-2")),
];

test("renames a member's myid to a name that explains itself, and restores it unchanged", async () => {
  expect(await isDisabled(host, directories)).toBe(false);
  await disableServer(host, directories);
  await disableServer(host, directories);
  expect(await isDisabled(host, directories)).toBe(true);
  expect(listDataDirEntries()).toEqual([
    "myid.stopped-by-pulumi-zookeeper.rename-to-myid-to-start",
    "version-2",
    INVALID_LOG_DIR,
    INVALID_LOG,
  ]);
  await enableServer(host, directories);
  await enableServer(host, directories);
  expect(await isDisabled(host, directories)).toBe(false);
  expect(listDataDirEntries()).toEqual(["myid", "version-2"]);
  expect(readFileSync(myid, "utf8")).toBe("2\n");
});

test.each([
  ["is standalone", true, host],
  [
    "has a myid that cannot be renamed",
    false,
    createShellHost("zk1", SCRIPTS, 'mv() { [ "$2" != myid ] && command mv "$@"; }'),
  ],
])("a server that %s gets an invalid log that explains how to enable it", async (_, alone, serverHost) => {
  const server = { ...directories, alone };
  expect(await isDisabled(serverHost, server)).toBe(false);
  await disableServer(serverHost, server);
  expect(await isDisabled(serverHost, server)).toBe(true);
  const logs = join(directories.dataLogDir, "version-2");
  for (const notice of [INVALID_LOG, `${INVALID_LOG_DIR}/README`])
    expect(readFileSync(join(logs, notice), "utf8")).toContain(
      `${formatEnableCommand({ ...server, alone: true })}\n`,
    );
  expect(readdirSync(logs).map(parseFileName)).toEqual([undefined, undefined]);
  await enableServer(serverHost, directories);
  expect(listDataDirEntries()).toEqual(["myid", "version-2"]);
});

test("the manual command for the operator enables a server too", async () => {
  for (const server of [directories, { ...directories, alone: true }]) {
    await disableServer(host, server);
    execFileSync("sh", ["-c", formatEnableCommand(server)]);
    expect(listDataDirEntries()).toEqual(["myid", "version-2"]);
  }
});

test("the printed commands act on directories whose names a shell would split or expand, and on nothing else", async () => {
  const { dataDir } = directories;
  const oddDir = `${dataDir} it's $(touch x) *`;
  const server = { dataDir: oddDir, dataLogDir: oddDir, alone: false };
  mkdirSync(join(oddDir, "version-2"), { recursive: true });
  writeFileSync(join(oddDir, "myid"), "2\n");
  const paste = (command: string) => execFileSync("sh", ["-c", command], { cwd: dataDir });

  paste(formatDisableCommand(oddDir));
  expect(await isDisabled(host, server)).toBe(true);
  await disableServer(host, server);
  const notice = readFileSync(join(oddDir, "version-2", INVALID_LOG_DIR, "README"), "utf8");
  expect(notice).toContain(`\n${formatEnableCommand({ ...server, alone: true })}\n`);
  paste(formatEnableCommand(server));

  expect(await isDisabled(host, server)).toBe(false);
  expect(listDataDirEntries()).toEqual(["myid", "version-2"]);
});

test("does not fail on a read-only disk, and reports the server as not disabled", async () => {
  const full = createShellHost("zk1", SCRIPTS, "mv() { return 1; }");
  await disableServer(full, directories);
  expect(await isDisabled(full, directories)).toBe(false);
});

test("keeps a myid that was written in the meantime, which does not enable the server", async () => {
  await disableServer(host, directories);
  writeFileSync(myid, "3\n");
  expect(await isDisabled(host, directories)).toBe(true);
  await enableServer(host, directories);
  expect(listDataDirEntries()).toEqual(["myid", "version-2"]);
  expect(readFileSync(myid, "utf8")).toBe("3\n");
});

test("the notice is not written through a link", async () => {
  const victim = join(directories.dataDir, "../shadow");
  writeFileSync(victim, "root's own");
  symlinkSync(victim, join(directories.dataLogDir, "version-2/.no-log"));
  await disableServer(host, directories);
  expect(readFileSync(victim, "utf8")).toBe("root's own");
});

function runCleanUpJob(command: string): void {
  spawnSync("sh", ["-c", command], { cwd: join(directories.dataLogDir, "version-2") });
}

/** Simulates an age-based clean-up job that runs a year from now, by deleting everything dated earlier than that. */
const REMOVE_WHAT_IS_OLD_NEXT_YEAR = "find . -mindepth 1 ! -newermt '+1 year' -exec rm -rf {} +";

test.each([
  REMOVE_WHAT_IS_OLD_NEXT_YEAR,
  "touch -d '8 days ago' *; find . -name 'log*' -mtime +7 -delete",
  "find . -type f -delete",
  "rm -f log.* snapshot.*",
])("a server stays disabled after the clean-up job %s", async (job) => {
  const server = { ...directories, alone: true };
  await disableServer(host, server);
  runCleanUpJob(job);
  expect(await isDisabled(host, server)).toBe(true);
  await disableServer(host, server);
  expect(listDataDirEntries()).toEqual(["myid", "version-2", INVALID_LOG_DIR, INVALID_LOG]);
});

test("a replicating server keeps only the link into /run, which also survives clean-up by age", async () => {
  await disableServer(host, directories);
  const { dataDir, dataLogDir } = directories;
  await host.exec(enableServerScript, { dataDir, dataLogDir, record: dataDir, startPermit: "/run/mark" });
  runCleanUpJob(REMOVE_WHAT_IS_OLD_NEXT_YEAR);
  expect(await isDisabled(host, directories)).toBe(false);
  expect(listDataDirEntries()).toEqual(["myid", "version-2", INVALID_LOG]);
});

test("the scripts use the same names as the TypeScript modules", () => {
  const library = readShellText(join(__dirname, "../../../core/zookeeper/server/scripts/disabled-state.sh"));
  const names = { INVALID_LOG, INVALID_LOG_DIR, INVALID_LOG_PATTERN, BACKUP_NAME_REGEX, RENAMED_MYID };
  const prints = Object.keys(names).map((name) => `echo "$${name}"`);
  const text = ["data_dir= data_log_dir=", library, ...prints].join("\n");
  expect(spawnSync("sh", ["-c", text], { encoding: "utf8" }).stdout.trim().split("\n")).toEqual(
    Object.values(names),
  );
});

test("an empty notice, which ZooKeeper skips, does not count, and is replaced", async () => {
  const notice = join(directories.dataLogDir, "version-2", INVALID_LOG);
  writeFileSync(notice, "");
  expect(await isDisabled(host, directories)).toBe(false);

  await disableServer(host, directories);

  expect(readFileSync(notice, "utf8")).toContain("was stopped by pulumi-zookeeper");
});
