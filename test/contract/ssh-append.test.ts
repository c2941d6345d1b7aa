/** A file that is appended to again and again, on a real sshd. */
import { readFileSync, statSync } from "node:fs";
import { CommandFailed, HostUnreachable } from "../../core/engine/errors";
import { execText } from "./inline-script";
import { rejection } from "./rejection";
import { sshScene } from "./ssh-scene";

const scene = sshScene();

test("in the order of the calls, whatever their size, by one program", async () => {
  const file = scene.path("migration-1/journal.jsonl");
  const texts = Array.from({ length: 20 }, (_, index) => `${index} ${"é".repeat(index * 7_000)}\n`);
  await Promise.all(texts.map((text) => scene.zk1.append(file, text)));
  expect(readFileSync(file, "utf8")).toBe(texts.join(""));
  expect(statSync(scene.path("migration-1")).mode & 0o777).toBe(0o700);
  const { stdout } = await execText(scene.zk1, 'pgrep -fc "^sh -c .* sh $1"', [file], { accept: "any" });
  // The program itself, and the shell that counts.
  expect(Number(stdout)).toBe(2);
});

test("a disk that takes no more: the host and its reason are named, and the next call tries again", async () => {
  for (let call = 0; call < 2; call++) {
    const error = await rejection(scene.zk1.append("/dev/full", "one line\n"));
    expect(error).toBeInstanceOf(CommandFailed);
    expect(error.message).toMatch(/zk1.*No space left on device/s);
  }
});

test("a connection that is lost: told, and the next call writes over a new one", async () => {
  const file = scene.path("lost.jsonl");
  await scene.zk1.append(file, "before\n");
  scene.sshd.signalSessions("SIGKILL");
  const error = await scene.zk1.append(file, "between\n").catch((reason: unknown) => reason);
  // If the loss is noticed before this call, the call already writes over a new connection.
  expect(error === undefined || error instanceof HostUnreachable).toBe(true);
  await scene.zk1.append(file, "after\n");
  expect(readFileSync(file, "utf8")).toMatch(/^before\n(between\n)?after\n$/);
});

test("left to the next, the connection has nothing running on it", async () => {
  const first = await scene.open();
  await first.append(scene.path("left.jsonl"), "line\n");
  const port = (await execText(first, 'echo "$SSH_CONNECTION"')).stdout;
  await first.close({ leaves: true });
  expect((await execText(await scene.open(), 'echo "$SSH_CONNECTION"')).stdout).toBe(port);
});
