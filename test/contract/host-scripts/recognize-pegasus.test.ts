/**
 * Tests the `shell` argument that `init` writes for a meta server. A real process stands in for the meta, and a fake
 * `getent` names its owner.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { chmodSync, copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { recognizeConsumer } from "../../../core/consumers/drivers";
import { createShellHost } from "../../unit/shell";

const SCRIPTS = ["find-meta-files.sh", "find-process-owner.sh", "find-supervisor.sh"];

let directory: string;
let child: ChildProcess | undefined;
beforeEach(() => (directory = mkdtempSync(join(tmpdir(), "pegasus-recognize-"))));
afterEach(() => {
  child?.kill();
  rmSync(directory, { recursive: true });
});

async function recognizeMeta({ owner = "root", metas = "192.0.2.1:34601", mode = 0o755, settings = "" }) {
  writeFileSync(join(directory, "run.sh"), "#!/bin/sh\n", { mode: 0o755 });
  writeFileSync(join(directory, "a.ini"), `[meta_server]\nserver_list = ${metas}\n${settings}`);
  copyFileSync("/bin/sleep", join(directory, "sleep"));
  chmodSync(join(directory, "sleep"), mode);
  child = spawn(join(directory, "sleep"), ["30"], { cwd: directory });
  const host = createShellHost("app1", SCRIPTS, `getent() { echo ${owner}; }`);
  host.readFile = async (path) => readFileSync(path);
  const args = ["python3", "a.ini", "-app_list", "meta"];
  const program = { pid: child.pid!, name: "python3", user: owner, args, listens: [], connections: [] };
  return (await recognizeConsumer(program, host))!;
}

test("a script that was found through a user's process runs as that user", async () => {
  expect((await recognizeMeta({ owner: "mallory" })).args["shell"]).toBe(
    `runuser -u mallory -- ${directory}/run.sh shell --cluster 192.0.2.1:34601`,
  );
});

test.each([
  ["is setuid, so that anybody may have started it", { mode: 0o4755 }],
  ["has a uid without a name", { owner: "" }],
])("the operator is asked if the process %s", async (_, process) => {
  const { args, questions } = await recognizeMeta(process);
  expect([args["shell"], questions?.["shell"]]).toEqual([undefined, expect.any(String)]);
});

test("a long list of meta servers is not truncated", async () => {
  const metas = [1, 2, 3].map((id) => `pegasus-meta-0${id}.storage.production.example.com:34601`).join(",");
  expect((await recognizeMeta({ metas })).args["shell"]).toBe(`${directory}/run.sh shell --cluster ${metas}`);
});

test.each([
  ["cluster_root = /pegasus/one/\n[zookeeper]\nhosts_list = 192.0.2.11:2181/shared\n", "/shared/pegasus/one"],
  ["[zookeeper]\nhosts_list = 192.0.2.11:2181/shared\n", "/shared"],
  ["", undefined],
])("proposes rolling, and without forwarding a copy of the root: %j", async (settings, root) => {
  const { args, withoutForwarding } = await recognizeMeta({ settings });
  expect([args["method"], withoutForwarding]).toEqual(["rolling", { args: { method: "copy" }, root }]);
});
