/** Tests the long-lived helper processes on a host: the reader of file ranges, and the warm shell that runs scripts. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Deadline } from "../../core/host/deadline";
import { execInlineScript, createInlineScript } from "./inline-script";
import { setUpSshFixture } from "./ssh-fixture";

const scene = setUpSshFixture();
const directory = mkdtempSync(join(tmpdir(), "resident-"));
afterAll(() => rmSync(directory, { recursive: true }));

test("readRange returns the range, stops at the end of the file, and returns undefined for a missing file", async () => {
  const [path, bytes] = [join(directory, "a log"), randomBytes(3_000_000)];
  writeFileSync(path, bytes);
  for (const [start, length] of [
    [5, 2_000_000],
    [2_999_990, 100],
    [4_000_000, 1],
  ] as const)
    expect(
      (await scene.zk1.readRange(path, { start, length }))?.equals(bytes.subarray(start, start + length)),
    ).toBe(true);
  expect(await scene.zk1.readRange(`${path}.gone`, { start: 0, length: 1 })).toBeUndefined();
  await expect(scene.zk1.readRange(directory, { start: 0, length: 1 })).rejects.toThrow("Is a directory");
});

test("after a warm-up, scripts are run by one shell, and behave as before", async () => {
  const host = scene.zk1;
  const readSessionId = async () => (await execInlineScript(host, "ps -o sid= -p $$")).stdout;
  expect(await readSessionId()).not.toBe(await readSessionId());
  await host.warmUp();
  expect(await readSessionId()).toBe(await readSessionId());

  const odd = `it's "$(odd)" \\ ) %s 中\n`;
  expect(await execInlineScript(host, 'printf %s "$1"; cat; echo said >&2', [odd])).toEqual({
    code: 0,
    stdout: odd,
    stderr: "said",
  });
  await expect(execInlineScript(host, "echo why >&2; exit 3")).rejects.toMatchObject({
    exitCode: 3,
    output: "why",
  });
  const atOnce = [readSessionId(), execInlineScript(host, "exit 4").catch(() => "failed"), readSessionId()];
  expect(await Promise.all(atOnce)).toEqual([await readSessionId(), "failed", await readSessionId()]);
  const brief =
    'ps -o sid= -p $$; case $(ps -e -o args=) in *"$1"*) echo "is in a list of processes" ;; esac';
  expect(
    (
      await host.exec(
        createInlineScript(brief, { runsUserCommand: true }),
        [randomBytes(8).toString("hex")],
        {
          isBrief: true,
        },
      )
    ).stdout,
  ).toBe(await readSessionId());
});

test("a script is answered while a later script of the same message still runs", async () => {
  const host = await scene.open();
  await host.warmUp();
  const gate = join(directory, "gate");
  const first = execInlineScript(host, "true");
  const second = execInlineScript(host, 'until [ -e "$1" ]; do sleep 0.05; done; echo second', [gate]);
  await first;
  await host.writeFile(gate, "");
  expect((await second).stdout).toBe("second\n");
});

test("a brief command is stopped at its own timeout, and the shell keeps running", async () => {
  const host = await scene.open();
  await host.warmUp();
  const { stdout: session } = await execInlineScript(host, "ps -o sid= -p $$");
  await expect(host.userCommand("sleep 20", { isBrief: true, timeoutMs: 1000 })).rejects.toMatchObject({
    exitCode: 124,
  });
  expect((await execInlineScript(host, "ps -o sid= -p $$")).stdout).toBe(session);
});

test("a brief command may take longer than a script if its time limit says so", async () => {
  const host = await scene.open();
  await host.warmUp();
  const race = jest.spyOn(Deadline.prototype, "race");
  // Print the command's ancestors, to find the outermost `timeout`, which limits the lifetime of the warm shell.
  const ancestors =
    'pid=$$; while [ "$pid" -gt 1 ]; do ps -o args= -p $pid; pid=$(($(ps -o ppid= -p $pid))); done';
  const { stdout } = await host.userCommand(ancestors, { isBrief: true, timeoutMs: 90_000 });
  const waitedMs = (race.mock.contexts as Deadline[]).map(({ ms }) => ms);
  race.mockRestore();
  expect(Math.max(...waitedMs)).toBeGreaterThan(90_000);
  expect(Number(/^timeout (\d+) sh -c exec sh$/m.exec(stdout)?.[1])).toBeGreaterThan(90 + 25);
});

test("the warm shell runs no scripts once a later run has taken the host lock", async () => {
  const lockAs = (owner: string) =>
    scene.zk1.withHostLock({ file: join(directory, "turn"), owner, token: owner.length });
  const first = lockAs("first");
  await first.warmUp();
  await lockAs("second").run(["true"]);
  await expect(execInlineScript(first, "echo done")).rejects.toThrow(
    "another run has started on this host: second",
  );
});
