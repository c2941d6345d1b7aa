/**
 * Holds one session of the native C client, and relays the calls of `zookeeper-session.ts` to it.
 *
 * The C client opens its sockets without close-on-exec. While a child process holds a copy of a socket that the client
 * has closed, epoll keeps reporting it, and the client spins instead of reconnecting. This process starts no children.
 * It is JavaScript because tests open many short sessions, and loading tsx would cost more than most of them.
 */
const ZooKeeper = require("zookeeper");

const client = new ZooKeeper(JSON.parse(process.argv[2]));
const send = (message) => process.connected && process.send(message);

client.once("connect", () => send({ event: "connect" }));
client.on("close", () => send({ event: "close" }));
client.init({});

process.on("message", ({ id, method, args }) => {
  if (method === "close") {
    client.close();
    process.exit();
  }
  const refusal = client[method](...args, (code, _error, ...results) => send({ id, code, results }));
  // The client never calls back after it has returned an error code.
  if (typeof refusal === "number" && refusal !== 0) send({ id, code: refusal, results: [] });
});
// If the parent dies, the session must be left to expire, like that of any client that is killed.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
