/**
 * The connection pool, through which one operation reuses the connection of the previous operation, with a real sshd.
 */
import type { Host } from "../../core/host/contract";
import { execInlineScript, createInlineScript } from "./inline-script";
import { setUpSshFixture } from "./ssh-fixture";

const scene = setUpSshFixture();

/** Identifies the SSH connection by its client port. */
async function readConnectionId(host: Host): Promise<string> {
  const { stdout } = await execInlineScript(host, 'echo "$SSH_CONNECTION"');
  return stdout;
}

test("exactly one later opener of the same host gets the pooled connection", async () => {
  const first = await scene.open();
  const pooledId = await readConnectionId(first);
  await first.close({ keepInPool: true });
  await expect(first.run(["true"])).rejects.toThrow("the access was closed");
  const [second, third] = await Promise.all([scene.open(), scene.open()]);
  const taken = await Promise.all([second, third].map(readConnectionId));
  expect(taken.filter((id) => id === pooledId)).toHaveLength(1);
});

test("a pooled connection is not reused for different options, unless they matter only while connecting", async () => {
  const first = await scene.open();
  const pooledId = await readConnectionId(first);
  await first.close({ keepInPool: true });
  const [other, same] = await Promise.all([
    scene.open({}, { deadAfterMs: 7_000 }),
    scene.open({ perDialTimeout: 7 }),
  ]);
  await expect(readConnectionId(other)).resolves.not.toBe(pooledId);
  await expect(readConnectionId(same)).resolves.toBe(pooledId);
});

test("the shell for reads stays on a pooled connection", async () => {
  const readShellPid = async (host: Host) =>
    (await host.query(createInlineScript("ps -o sid= $$"), [])).stdout;
  const first = await scene.open();
  const pid = await readShellPid(first);
  await first.close({ keepInPool: true });
  await expect(readShellPid(await scene.open())).resolves.toBe(pid);
});

test("a connection with a running program is closed instead of pooled", async () => {
  const busy = await scene.open();
  const pooledId = await readConnectionId(busy);
  const held = await busy.spawn(createInlineScript("echo on; cat"), []);
  await busy.close({ keepInPool: true });
  expect(held.lost?.aborted).toBe(true);
  await expect(readConnectionId(await scene.open())).resolves.not.toBe(pooledId);
});

test("a pooled connection that was lost is not reused", async () => {
  const first = await scene.open();
  const lost = await readConnectionId(first);
  await first.close({ keepInPool: true });
  const witness = await (
    await scene.open({}, { deadAfterMs: 8_000 })
  ).spawn(createInlineScript("echo on; cat"), []);
  const cut = new Promise((resolve) => witness.lost?.addEventListener("abort", resolve));
  scene.sshd.signalSessions("SIGKILL");
  await cut;
  // Log in once more just to let time pass, so that the pool has noticed the loss of the first connection.
  await readConnectionId(await scene.open({}, { deadAfterMs: 9_000 }));
  await expect(readConnectionId(await scene.open())).resolves.not.toBe(lost);
});
