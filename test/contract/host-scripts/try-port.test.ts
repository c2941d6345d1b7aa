/**
 * Tests probing a port with a script, the fallback for hosts whose sshd forbids TCP forwarding. The real script runs
 * locally.
 */
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { DialFailed } from "../../../core/host/contract";
import { probePort } from "../../../core/zookeeper/protocol/try-port";
import { createShellHost } from "../../unit/shell";

function probeWithoutForwarding(port: number, before?: string) {
  const host = createShellHost("zk1", ["dial-port.sh"], before);
  host.dial = () => Promise.reject(new DialFailed("zk1", "forbidden", { reason: "prohibited", fix: "" }));
  return probePort({ host, port, address: "127.0.0.1" });
}

test.each([
  ["bash", ""],
  ["perl", 'command() { [ "$2" = perl ]; }'],
])("%s distinguishes an open port from a closed port", async (_, before) => {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const whileOpen = await probeWithoutForwarding(port, before).finally(() => server.close());
  expect(whileOpen).toEqual({ kind: "open", reason: "" });
  expect(await probeWithoutForwarding(port, before)).toEqual({
    kind: "refused",
    reason: "Connection refused",
  });
});

test.each([
  ["unanswered", "timeout() { return 124; }"],
  ["failed", "timeout() { echo 'bash: connect: No route to host' >&2; return 1; }"],
  ["untried", "command() { false; }"],
])("reports a port as %s", async (kind, before) => {
  expect(await probeWithoutForwarding(2181, before)).toMatchObject({ kind });
});
