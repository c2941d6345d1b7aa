/** Start commands in a real shell. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CommandFailed } from "../../../core/engine/errors";
import { waitFor } from "../../../core/engine/wait";
import { RELAY_OUTPUT } from "../../../core/zookeeper/server/relay-output";
import { startServer } from "../../../core/zookeeper/server/start-server";
import { fakeEnsemble, FakeHost } from "../runtime";

let folder: string;
beforeEach(() => (folder = mkdtempSync(join(tmpdir(), "relay-output-"))));
afterEach(() => rmSync(folder, { recursive: true }));

const runInShell = (script: string, args: readonly string[] = []) =>
  spawnSync("sh", ["-c", script, "sh", ...args], { cwd: folder, encoding: "utf8", timeout: 20_000 });

test("a server's start command that fails is reported with what it printed", async () => {
  const host = new FakeHost("zk1");
  host.command = async (script, args) => {
    const { status, stdout, stderr } = runInShell(script, args);
    throw new CommandFailed("zk1", "sh", { code: status ?? -1, output: [stdout, stderr] });
  };
  const start = "echo Starting; printf 'JAVA_HOME is not set' >&2; exit 4";
  const ensemble = fakeEnsemble("source", ["zk1"], { start, dataDir: folder, clientPort: 1 });
  const server = ensemble.on({ host: () => host, hostNames: ["zk1"] }).server("zk1");
  await expect(startServer(server)).rejects.toThrow(/exit code 4.*printed: Starting\nJAVA_HOME is not set/);
});

test("a daemon does not keep the caller waiting, and can go on writing to its console", async () => {
  const daemon = `until [ -e go ] || [ ! -d '${folder}' ]; do sleep 0.02; done; seq 100000 && touch wrote`;
  const result = runInShell(`${RELAY_OUTPUT}\nstart() { (${daemon}) & echo started; }\nrelay_output start`);
  expect(result).toMatchObject({ status: 0, stdout: "started\n" });
  expect(result.error).toBeUndefined();
  writeFileSync(join(folder, "go"), "");
  const hasWritten = async () => ({ done: existsSync(join(folder, "wrote")), found: "" });
  expect((await waitFor(hasWritten, { timeoutMs: 20_000 })).done).toBe(true);
}, 45_000);
