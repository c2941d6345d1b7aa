/** Connections from the host's own network, and remote programs that end with this process, with a real sshd. */
import { createHash, randomBytes } from "node:crypto";
import { createServer, type AddressInfo } from "node:net";
import { once } from "node:events";
import { DialFailed } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { execInlineScript, createInlineScript } from "./inline-script";
import { hashStream } from "./digest";
import { captureRejection } from "./rejection";
import { setUpSshFixture } from "./ssh-fixture";
import { allocatePort } from "./free-port";
import { startSshd } from "./sshd";

const scene = setUpSshFixture();
const { open, path } = scene;

describe("dial", () => {
  test("connects to a service on the host's own network", async () => {
    const server = createServer((socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
    await once(server, "listening");
    const socket = await scene.zk1.dial((server.address() as AddressInfo).port, "127.0.0.1");
    const content = randomBytes(3_000_000);
    socket.end(content);
    expect(await hashStream(socket)).toBe(createHash("sha256").update(content).digest("hex"));
    server.close();
  });

  test("a closed port fails as `refused`", async () => {
    const error = await captureRejection(scene.zk1.dial(await allocatePort(), "127.0.0.1"));
    expect(error).toBeInstanceOf(DialFailed);
    expect(error).toMatchObject({ kind: "refused", host: "zk1" });
  });

  test("an sshd that does not allow forwarding fails as `forbidden`", async () => {
    const strict = await startSshd(["AllowTcpForwarding no"]);
    const host = await openHost("zk9", { connection: strict.connection });
    const error = await captureRejection(host.dial(22));
    expect(error).toMatchObject({ kind: "forbidden", host: "zk9" });
    expect(error.message).toContain("AllowTcpForwarding");
    await host.close();
    await strict.stop();
  });
});

describe("spawn", () => {
  const locker = createInlineScript('exec flock -n "$1" sh -c "echo locked; cat"');

  test("keeps the program running until it is released", async () => {
    const held = await scene.zk1.spawn(locker, [path("lock")]);
    expect(held.firstLine).toBe("locked");
    const taken = await captureRejection(scene.zk1.spawn(locker, [path("lock")]));
    expect(taken).toMatchObject({ exitCode: 1, host: "zk1" });
    await held.release();
    expect(held.lost?.aborted).toBe(false);
    const again = await scene.zk1.spawn(locker, [path("lock")]);
    await again.release();
  });

  test("ends the program when the operator's connection closes", async () => {
    const other = await open();
    await other.spawn(locker, [path("lock")]);
    await other.close();
    const held = await execInlineScript(scene.zk1, 'flock -w 5 "$1" echo free', [path("lock")]);
    expect(held.stdout).toBe("free\n");
  });
});
