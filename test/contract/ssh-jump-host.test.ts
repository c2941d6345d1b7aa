/** Many logins through one real sshd with OpenSSH's limit on unauthenticated connections, and how often a host is dialled. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { forgetSilentHosts, observeOnce, runTrial } from "../../core/engine/observation";
import type { Connection } from "../../core/host/contract";
import { captureRejection } from "./rejection";
import { setUpSshFixture } from "./ssh-fixture";
import { startSshd } from "./sshd";

const scene = setUpSshFixture();

const servers: Server[] = [];
afterEach(() => servers.splice(0).forEach((server) => server.close()));

/** Listens on a new port, which this process has never dialled. */
async function listen(onConnection: (socket: Socket, count: number) => void) {
  let count = 0;
  const server = createServer((socket) =>
    onConnection(
      socket.on("error", () => {}),
      ++count,
    ),
  );
  servers.push(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { port: (server.address() as AddressInfo).port, countConnections: () => count };
}

function forwardToSshd(socket: Socket, port = scene.sshd.port): void {
  const upstream = connect(port, "127.0.0.1").on("error", () => socket.destroy());
  socket.pipe(upstream).pipe(socket);
}

/** Accepts the connection, and never says anything. */
const staySilent = (socket: Socket) => void socket.resume();

async function runTrue(change: Partial<Connection>): Promise<void> {
  const host = await scene.open({ dialErrorLimit: undefined, ...change });
  await host.run(["true"]).finally(() => host.close());
}

test("sixty hosts log in at once through a jump host that accepts ten unauthenticated connections", async () => {
  const jump = await startSshd(["MaxStartups 10"]);
  try {
    const counter = await listen((socket) => forwardToSshd(socket, jump.port));
    const proxy = { ...jump.connection, port: counter.port, perDialTimeout: undefined };
    await Promise.all(Array.from({ length: 60 }, () => runTrue({ proxy, perDialTimeout: undefined })));
    // sshd learns of a finished login a moment after the client, so a few may be dropped and repeated.
    expect(counter.countConnections()).toBeLessThan(75);
  } finally {
    await jump.stop();
  }
}, 120_000);

test("a host that freezes behind a jump host during an upload is detected", async () => {
  const frozen = await startSshd();
  try {
    const host = await scene.open(
      { ...frozen.connection, proxy: scene.sshd.connection },
      { deadAfterMs: 2000 },
    );
    // Each channel may send 2 MB unacknowledged. Together they fill the jump host's buffers, and so block the tunnel.
    const sink = await listen(staySilent);
    const uploads = await Promise.all(Array.from({ length: 12 }, () => host.dial(sink.port, "127.0.0.1")));
    const errors = uploads.map((upload) => once(upload, "error"));
    frozen.signalSessions("SIGSTOP");
    for (const upload of uploads) upload.write(Buffer.alloc(2_000_000));
    expect(await Promise.all(errors)).toMatchObject(uploads.map(() => [{ code: "ssh-connection-lost" }]));
  } finally {
    await frozen.stop();
  }
}, 20_000);

test("a login that a busy server drops is repeated", async () => {
  const { port } = await listen((socket, count) =>
    count <= 2 ? socket.end("Exceeded MaxStartups\r\n") : forwardToSshd(socket),
  );
  await expect(runTrue({ port })).resolves.toBeUndefined();
});

test("a host that has never answered is dialled once", async () => {
  const { port, countConnections } = await listen(staySilent);
  const error = await captureRejection(runTrue({ port, perDialTimeout: 1 }));
  expect(error.message).toContain(`zk1: cannot connect over SSH to 127.0.0.1:${port}: `);
  expect(countConnections()).toBe(1);
});

test("the checks of one phase wait for a silent host once, unless they wait for it to boot", async () => {
  const { port, countConnections } = await listen(staySilent);
  const tryHost = () => captureRejection(runTrue({ port, perDialTimeout: 1 }));
  await observeOnce(async () => {
    await tryHost();
    await runTrial(tryHost);
    expect(countConnections()).toBe(1);
    forgetSilentHosts();
    await tryHost();
  });
  await tryHost();
  expect(countConnections()).toBe(3);
});

test("a host that has answered before is dialled again", async () => {
  const { port, countConnections } = await listen((socket, count) =>
    count === 2 ? staySilent(socket) : forwardToSshd(socket),
  );
  await runTrue({ port });
  await runTrue({ port, perDialTimeout: 2 });
  expect(countConnections()).toBeGreaterThanOrEqual(3);
});

test("the hosts that wait for a silent jump host fail with the first one", async () => {
  const { port, countConnections } = await listen(staySilent);
  const proxy = { ...scene.sshd.connection, port, perDialTimeout: 1 };
  const errors = await Promise.all(Array.from({ length: 30 }, () => captureRejection(runTrue({ proxy }))));
  for (const { message } of errors) expect(message).toContain("hosts.zk1.connection.proxy");
  expect(countConnections()).toBe(1);
});
