/** What the preflight finds out about the data directories of real processes. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ABSENT, known } from "../../core/engine/fact";
import { checkDataDirectories } from "../../core/migration/preflight/data-directories";
import { argumentsOfInstall } from "../../core/zookeeper/steps/definition/arguments";
import { checkPreflight } from "../../core/zookeeper/steps/install/check-preflight";
import { preflight } from "../../core/zookeeper/steps/install/preflight";
import type { SeenServer } from "../../core/zookeeper/observation/observe";
import { readRunningConfig } from "../../core/zookeeper/discovery/running-config";
import { fakeEnsemble, FakeRuntime } from "../unit/runtime";
import { shellHost } from "../unit/shell";
import { ensemble } from "../unit/zookeeper/samples";
import { startZooKeeper } from "./zookeeper";

let top: string;
beforeEach(() => (top = mkdtempSync(join(tmpdir(), "data-directories-"))));
afterEach(() => rmSync(top, { recursive: true }));

/** A runtime whose only host is this machine. */
function createRuntime(): FakeRuntime {
  const host = shellHost("zk1");
  host.readFile = async (path) => (existsSync(path) ? readFileSync(path) : undefined);
  const runtime = new FakeRuntime([]);
  runtime.hosts.set("zk1", host);
  return runtime;
}

test.each([
  ["mount -t tmpfs private", "own mount namespace"],
  ["mount --bind systemd-private-1f-zookeeper.service-x/tmp", "PrivateTmp"],
])("after %s, the directory is refused, and the advice copies its data", async (mount, reason) => {
  for (const name of ["tmp", "systemd-private-1f-zookeeper.service-x/tmp"])
    mkdirSync(`${top}/${name}`, { recursive: true });
  const dataDir = `${top}/tmp/zookeeper`;
  writeFileSync(`${top}/zoo.cfg`, `dataDir=${dataDir}\n`);
  const script = `${mount} tmp && mkdir tmp/zookeeper && echo 1 > tmp/zookeeper/myid && echo ready && exec cat`;
  const child = spawn("unshare", ["--mount", "sh", "-c", script], {
    cwd: top,
    stdio: ["pipe", "pipe", "inherit"],
  });
  try {
    await once(child.stdout, "data");
    const runtime = createRuntime();
    const process = { pid: child.pid!, args: ["java", "QuorumPeerMain", `${top}/zoo.cfg`] };
    const config = await readRunningConfig(runtime.host("zk1"), process);
    const seen = { process: known(process), config, supervisor: ABSENT } as SeenServer;
    const facts = { servers: [{ server: { name: "zk1", address: "zk1" }, seen }] };
    const refusal = String(
      await checkDataDirectories(fakeEnsemble("source", ["zk1"]).on(runtime), facts).catch(String),
    );
    expect(refusal).toContain(reason);

    const [, copy = ""] = /`(cp .*?)`/.exec(refusal) ?? [];
    execFileSync("sh", ["-c", copy], { cwd: top });
    expect(readFileSync(`${top}/NEW_DIR/myid`, "utf8")).toBe("1\n");
  } finally {
    child.stdin.end();
    await once(child, "exit");
  }
});

test("an ensemble is not installed into the directory of a server that runs on another port", async () => {
  const server = await startZooKeeper("3.4.14");
  try {
    symlinkSync(`${server.directory}/data`, `${top}/link`);
    const args = ensemble({
      hosts: { zk1: { connection: { host: "10.0.0.21" } } },
      dataDir: `${top}/link`,
      runAs: "daemon",
      clientPort: 1,
    });
    const facts = await preflight(createRuntime().having(argumentsOfInstall(args)), args);
    expect(checkPreflight(args, facts)).toMatchObject([{ code: "data-directory-in-use" }]);
  } finally {
    await server.stop();
  }
});
