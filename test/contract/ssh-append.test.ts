/** Repeated appends to a file, through a real sshd. */
import { execFileSync } from "node:child_process";
import { readFileSync, statSync, truncateSync } from "node:fs";
import { CommandFailed, HostUnreachable } from "../../core/engine/errors";
import { readShellText } from "../../core/host/script";
import { execInlineScript } from "./inline-script";
import { captureRejection } from "./rejection";
import { setUpSshFixture } from "./ssh-fixture";

const scene = setUpSshFixture();

test("a single coprocess appends content of any size in the order of the calls", async () => {
  const file = scene.path("migration-1/journal.jsonl");
  const texts = Array.from({ length: 20 }, (_, index) => `${index} ${"é".repeat(index * 7_000)}\n`);
  await Promise.all(texts.map((text) => scene.zk1.append(file, text)));
  expect(readFileSync(file, "utf8")).toBe(texts.join(""));
  expect(statSync(scene.path("migration-1")).mode & 0o777).toBe(0o700);
  const { stdout } = await execInlineScript(scene.zk1, 'pgrep -fc "^sh -c .* sh $1"', [file], {
    accept: "any",
  });
  // The two matches are the coprocess and the shell that runs pgrep.
  expect(Number(stdout)).toBe(2);
});

test("a full disk fails with the host and the reason, and the next call tries again", async () => {
  for (let call = 0; call < 2; call++) {
    const error = await captureRejection(scene.zk1.append("/dev/full", "one line\n"));
    expect(error).toBeInstanceOf(CommandFailed);
    expect(error.message).toMatch(/zk1.*No space left on device/s);
  }
});

test("an append does not count if the file lacks the expected size afterwards", async () => {
  const file = scene.path("truncated.jsonl");
  await scene.zk1.append(file, "first\n");
  truncateSync(file);
  await expect(scene.zk1.append(file, "second\n")).rejects.toMatchObject({ code: "append-not-stored" });
});

test("a fake dd that truncates its output unless told not to, as that of uutils does, keeps the file", () => {
  const file = scene.path("uutils.jsonl");
  const fakeDd = `dd() { case "$*" in *notrunc*) ;; *) : >${file} ;; esac; command dd "$@"; }`;
  const script = readShellText(`${__dirname}/../../core/host/ssh/scripts/append.sh`);
  execFileSync("sh", ["-c", `${fakeDd}\n${script}`], { input: `${file}\n\n\nentry\n` });
  expect(readFileSync(file, "utf8")).toBe("entry\n");
});

test("after a lost connection, the next append reconnects", async () => {
  const file = scene.path("lost.jsonl");
  await scene.zk1.append(file, "before\n");
  scene.sshd.signalSessions("SIGKILL");
  const error = await scene.zk1.append(file, "between\n").catch((reason: unknown) => reason);
  // If the loss is noticed before this call, the call already writes over a new connection.
  expect(error === undefined || error instanceof HostUnreachable).toBe(true);
  await scene.zk1.append(file, "after\n");
  expect(readFileSync(file, "utf8")).toMatch(/^before\n(between\n)?after\n$/);
});

test("a connection can be pooled after an append, because the coprocess is ended", async () => {
  const first = await scene.open();
  await first.append(scene.path("left.jsonl"), "line\n");
  const port = (await execInlineScript(first, 'echo "$SSH_CONNECTION"')).stdout;
  await first.close({ keepInPool: true });
  expect((await execInlineScript(await scene.open(), 'echo "$SSH_CONNECTION"')).stdout).toBe(port);
});
