/**
 * A run does nothing on a host while a command of an earlier run still runs there. Uses a real sshd, which does not end
 * a command when its connection is lost.
 */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { CommandFailed } from "../../core/engine/errors";
import type { Host, HostLockOptions } from "../../core/host/contract";
import { pollUntil } from "../lab/wait";
import { execInlineScript } from "./inline-script";
import { captureRejection } from "./rejection";
import { setUpSshFixture } from "./ssh-fixture";

const scene = setUpSshFixture();
const { open, path } = scene;

let lastToken = 1;

/** Opens a new connection that takes the host lock as `owner`, as a separate run would. */
async function openHostWithLock(
  owner: string,
  file: string,
  overrides: Partial<HostLockOptions> = {},
  sudo = false,
) {
  const opened = await open({}, {}, sudo);
  return { opened, host: opened.withHostLock({ file: path(file), owner, token: ++lastToken, ...overrides }) };
}

/**
 * Starts a command and closes its connection, as if the operator's process was killed. The command waits for a write to
 * the FIFO `gate`, and then appends a line to the log.
 */
async function startCommandAndDisconnect({ opened, host }: { opened: Host; host: Host }, gate: string) {
  await scene.zk1.run(["mkfifo", gate]);
  const begun = captureRejection(
    execInlineScript(host, 'echo > "$1.begun"; read -r _ < "$1"; echo first >> "$1.log"', [gate]),
  );
  await pollUntil("the command has begun", async () => (existsSync(`${gate}.begun`) ? undefined : "not yet"));
  await opened.close();
  await begun;
}

test("a killed run's command finishes before the next run does anything", async () => {
  const gate = path("gate-1");
  await startCommandAndDisconnect(await openHostWithLock("first", "turn-1"), gate);
  const logLines: string[] = [];
  const { host } = await openHostWithLock("second", "turn-1", { log: (line) => logLines.push(line) });
  const second = execInlineScript(host, 'echo second >> "$1"', [`${gate}.log`]);
  await pollUntil("it says what it waits for", async () =>
    logLines.length > 0 ? undefined : "nothing said",
  );
  expect(logLines).toEqual([
    expect.stringMatching(
      /^zk1 {2}waiting for a command of an earlier run that is still running: \d+ sh -c echo/,
    ),
  ]);
  writeFileSync(gate, "go\n");
  await second;
  expect(readFileSync(`${gate}.log`, "utf8")).toBe("first\nsecond\n");
});

test("a command that does not end is reported, and nothing is changed", async () => {
  const gate = path("gate-2");
  await startCommandAndDisconnect(await openHostWithLock("first", "turn-2"), gate);
  const { host } = await openHostWithLock("second", "turn-2", { lockTimeoutSeconds: 0.2 });
  const error = await captureRejection(host.writeFile(path("untouched"), "second"));
  expect(error).toMatchObject({ code: "earlier-command-running" });
  expect(error.message).toMatch(
    /^zk1: a command of an earlier run is still running after 0.2 s: \d+ sh -c echo.*done nothing on that host/s,
  );
  expect(existsSync(path("untouched"))).toBe(false);
  writeFileSync(gate, "go\n");
  await host.writeFile(path("untouched"), "second");
});

test("no file is read while a command of an earlier run is still running", async () => {
  const gate = path("gate-0");
  await startCommandAndDisconnect(await openHostWithLock("first", "turn-0"), gate);
  const logLines: string[] = [];
  const { host } = await openHostWithLock("second", "turn-0", { log: (line) => logLines.push(line) });
  const [read, streamed] = [host.readFile(`${gate}.log`), host.readStream(`${gate}.begun`)];
  await pollUntil("it says what it waits for", async () =>
    logLines.length > 0 ? undefined : "nothing said",
  );
  writeFileSync(gate, "go\n");
  expect(String(await read)).toBe("first\n");
  for await (const chunk of await streamed) expect(String(chunk)).toBe("\n");
});

test("once a later run has the lock, the earlier run's commands and writes are refused", async () => {
  const [first, second] = [
    await openHostWithLock("first", "turn-3"),
    await openHostWithLock("second", "turn-3"),
  ];
  const file = path("one file");
  await first.host.writeFile(file, "first");
  await second.host.run(["true"]);
  const refused = [
    first.host.run(["rm", file]),
    execInlineScript(first.host, 'rm "$1"', [file]),
    first.host.writeFile(file, "late"),
    first.host.writeStream(file, toStream("late")),
    first.host.append(file, "late"),
  ];
  for (const error of await Promise.all(refused.map(captureRejection))) {
    expect(error).toBeInstanceOf(CommandFailed);
    expect(error.message).toContain("another run has started on this host: second");
  }
  expect(readFileSync(file, "utf8")).toBe("first");
  expect(readdirSync(path(".")).filter((name) => name.startsWith(".one file"))).toEqual([]);
  const lockContent = readFileSync(path("turn-3"), "utf8");
  await first.opened.withHostLock({ file: path("turn-3"), owner: "a", token: 1e6 }).run(["true"]);
  expect(readFileSync(path("turn-3"), "utf8")).toBe(`${"1000000 a".padEnd(lockContent.length - 1)}\n`);
  await expect(first.host.readFile(file)).resolves.toEqual(Buffer.from("first"));
});

test("a run that reaches a host after a later run is refused, until the file is deleted as advised", async () => {
  const first = await openHostWithLock("first", "turn-6");
  await (await openHostWithLock("second", "turn-6")).host.claim();
  const file = path("reached late");
  for (const refused of [() => first.host.run(["touch", file]), () => first.host.append(file, "late")])
    await expect(refused()).rejects.toThrow(
      /^zk1: .* a later run .* has taken its lock: second\..*delete \S+turn-6 .*\[host-claimed\]/,
    );
  expect(existsSync(file)).toBe(false);
  rmSync(path("turn-6"));
  await first.host.run(["touch", file]);
});

test("a claim shuts an earlier run out without waiting for its command, and so does an append", async () => {
  const gate = path("gate-7");
  const [first, second] = [
    await openHostWithLock("first", "turn-7"),
    await openHostWithLock("second", "turn-7"),
  ];
  await startCommandAndDisconnect(await openHostWithLock("earliest", "turn-7", { token: 1 }), gate);
  await first.host.append(`${gate}.log`, "before\n");
  await second.host.append(`${gate}.log`, "second\n");
  // The first attempt may still go to the coprocess that the claim has killed.
  await expect(first.host.append(`${gate}.log`, "late\n")).rejects.toBeInstanceOf(CommandFailed);
  await expect(first.host.append(`${gate}.log`, "late\n")).rejects.toThrow("another run has started");
  expect(readFileSync(`${gate}.log`, "utf8")).toBe("before\nsecond\n");
  writeFileSync(gate, "go\n");
});

test.each(["ana@ops1, pid 7, since 2026-01-02T03:04:05Z", "", "99999999999999999999 ana"])(
  "a file without a valid token is claimed: %j",
  async (content) => {
    writeFileSync(path("turn-9"), `${content.padEnd(255)}\n`);
    await (await openHostWithLock("first", "turn-9", { token: 1 })).host.run(["true"]);
  },
);

test("the loss of the lock ends forwarded connections, and refuses new ones", async () => {
  const losing = new AbortController();
  const { host } = await openHostWithLock("first", "turn-10", { lost: losing.signal });
  const socket = await host.dial(scene.sshd.port, "127.0.0.1");
  losing.abort(new Error("lost"));
  expect(socket.destroyed).toBe(true);
  await expect(host.dial(scene.sshd.port, "127.0.0.1")).rejects.toThrow("lost");
});

test("a daemon that a command started does not keep the host lock", async () => {
  const first = await openHostWithLock("first", "turn-4");
  const { stdout } = await execInlineScript(
    first.host,
    "setsid sleep 60 > /dev/null 2>&1 < /dev/null & echo $!",
  );
  const second = await openHostWithLock("second", "turn-4", { lockTimeoutSeconds: 0.2 });
  await second.host.run(["kill", stdout.trim()]);
});

test.each([false, true])("commands behave the same under the host lock (sudo: %s)", async (sudo) => {
  const { host } = await openHostWithLock("first", `turn-5-${sudo}`, {}, sudo);
  await expect(host.run(["cat"], { stdin: "ü\0" })).resolves.toMatchObject({ code: 0, stdout: "ü\0" });
  await expect(execInlineScript(host, "exit 3", [], { accept: [3] })).resolves.toMatchObject({ code: 3 });
  await expect(execInlineScript(host, "kill -TERM $$", [], { accept: "any" })).resolves.toMatchObject({
    code: 143,
  });
  await expect(host.run(["printf", "%s|", "a b", "'", "$(x)"])).resolves.toMatchObject({
    stdout: "a b|'|$(x)|",
  });
  await expect(captureRejection(host.run(["false"]))).resolves.toMatchObject({
    message: expect.stringContaining("false") as string,
  });
  const file = path(`in a turn ${sudo}`);
  await host.writeFile(file, "once");
  await host.writeStream(file, toStream("twice"));
  expect(readFileSync(file, "utf8")).toBe("twice");
});

async function* toStream(text: string) {
  yield Buffer.from(text);
}
