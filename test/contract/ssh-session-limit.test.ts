/** A real sshd with a low MaxSessions, as hardening guides set it. */
import { join } from "node:path";
import { openHost } from "../../core/host/ssh";
import type { Host } from "../../core/host/contract";
import { startSshd, type Sshd } from "./sshd";

let sshd: Sshd;
let host: Host;

beforeAll(async () => {
  sshd = await startSshd(["MaxSessions 2"]);
  host = await openHost("zk1", { connection: sshd.connection, sudo: false });
});
afterAll(async () => {
  await host.close();
  await sshd.stop();
});

/** Runs a script on the host five times, once all five copies have started. */
function runTogether(name: string, script: string) {
  const barrier = `mkdir -p "$1"; touch "$1/$$"; until [ $(ls "$1" | wc -l) = 5 ]; do sleep 0.05; done`;
  const argv = ["sh", "-c", `${barrier}; ${script}`, "sh", join(sshd.directory, name)];
  return Array.from({ length: 5 }, () => host.run(argv));
}

test("programs that end without reading a large input leave no session open", async () => {
  // sshd accepts 2 MB before the program has to read.
  const stdin = "x".repeat(8_000_000);
  const clients = new Set<string>();
  for (let round = 0; round < 5; round++) {
    const { stdout } = await host.run(["sh", "-c", "echo $SSH_CLIENT"], { stdin, timeoutMs: 10_000 });
    clients.add(stdout);
  }
  expect(clients.size).toBe(1);
});

test("more programs run at once than one connection allows", async () => {
  const results = await Promise.all(runTogether("first", "echo $SSH_CLIENT"));
  expect(new Set(results.map(({ stdout }) => stdout)).size).toBeGreaterThanOrEqual(3);
});

test("when one of the connections ends, the programs on all of them fail, and the next call logs in again", async () => {
  const killOwnConnection = `pid=$$; until [ "$(cat /proc/$pid/comm)" = sshd ]; do pid=$(ps -o ppid= -p $pid | tr -d ' '); done; kill -9 $pid`;
  const script = `if mkdir "$1.killer"; then ${killOwnConnection}; fi; while echo; do sleep 0.1; done`;
  const outcomes = await Promise.allSettled(runTogether("second", script));
  const lost = { status: "rejected", reason: { code: "ssh-connection-lost" } };
  expect(outcomes).toMatchObject(Array(5).fill(lost));
  expect(await host.run(["echo", "again"])).toMatchObject({ stdout: "again\n" });
});
