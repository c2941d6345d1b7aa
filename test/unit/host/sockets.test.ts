/** This machine's shell runs the real scripts on this machine's own sockets. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import {
  connectionsOf,
  isListening,
  listenersOn,
  listenersOnPorts,
  type TcpConnection,
} from "../../../core/host/sockets";
import { endOf } from "../sockets";
import { shellHost } from "../shell";
import { FakeHost } from "../runtime";

const host = shellHost("zk1");

const open: (Server | Socket)[] = [];
afterEach(() => {
  for (const one of open.splice(0)) {
    if ("destroy" in one) one.destroy();
    else one.close();
  }
});

async function listen(address: string): Promise<number> {
  const server = createServer((socket) => open.push(socket));
  open.push(server);
  await once(server.listen(0, address), "listening");
  return (server.address() as AddressInfo).port;
}

async function dial(port: number, address: string): Promise<Socket> {
  const socket = connect(port, address);
  open.push(socket);
  await once(socket, "connect");
  return socket;
}

test.each(["127.0.0.1", "::"])("who listens on %s", async (address) => {
  const port = await listen(address);
  expect(await isListening({ host, port })).toBe(true);
  const [listener, ...others] = await listenersOn({ host, port });
  expect(listener?.pid).toBe(process.pid);
  expect(listener?.args.length).toBeGreaterThan(0);
  expect(others).toEqual([]);
});

test("who listens on several ports", async () => {
  const [one, none, other] = [await listen("127.0.0.1"), await listen("127.0.0.1"), await listen("::")];
  const unused = open[1] as Server;
  unused.close();
  await once(unused, "close");
  const found = await listenersOnPorts(host, [one, none, other]);
  expect(found.map(({ port, pid }) => [port, pid])).toEqual([
    [one, process.pid],
    [other, process.pid],
  ]);
});

test("nobody listens, and somebody is connected from a port of that number", async () => {
  const { localPort = 0 } = await dial(await listen("127.0.0.1"), "127.0.0.1");
  expect(await isListening({ host, port: localPort })).toBe(false);
  expect(await listenersOn({ host, port: localPort })).toEqual([]);
});

test("an IPv4 client of a server that listens on IPv6 goes by its IPv4 address", async () => {
  const port = await listen("::");
  const { localPort } = await dial(port, "127.0.0.1");
  const own = { address: "127.0.0.1", port };
  const peer = { address: "127.0.0.1", port: localPort };
  const uid = process.getuid?.();
  // Other programs on this machine may connect from a port with the server's number.
  const isOurs = (one: TcpConnection) => [one.own.port, one.peer.port].includes(localPort ?? 0);
  expect((await connectionsOf(host, { own: port })).filter(isOurs)).toEqual([{ own, peer, uid }]);
  expect((await connectionsOf(host, { peer: port })).filter(isOurs)).toEqual([{ own: peer, peer: own, uid }]);
  expect(await connectionsOf(host)).toContainEqual({ own, peer, uid });
});

test("addresses as the kernel writes them", async () => {
  const played = new FakeHost("zk1");
  const ip6 = "B80D0120000000000000000001000000:0885";
  played.answer = () => `${endOf("10.0.0.1:2181")} ${ip6} 7 101\n`;
  expect(await connectionsOf(played)).toEqual([
    { own: { address: "10.0.0.1", port: 2181 }, peer: { address: "2001:db8::1", port: 2181 }, uid: 101 },
  ]);
});

test.each([
  ["the kernel's table cannot be read", "awk() { echo 'no such file' >&2; return 2; }"],
  ["no process can be seen that listens", "find() { :; }"],
])("%s: an error, and never nobody", async (_, broken) => {
  const port = await listen("127.0.0.1");
  const limited = shellHost("zk1", broken);
  await expect(listenersOn({ host: limited, port })).rejects.toThrow("exit code 1");
});
