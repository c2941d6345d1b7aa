/** HTTP over SSH and over plain TCP, against Node's own server. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTcpServer, type AddressInfo } from "node:net";
import { HostUnreachable } from "../../core/engine/errors";
import type { Dialler, Endpoint, Host } from "../../core/host/contract";
import { closeIdleConnections, requestText, type HttpOptions } from "../../core/host/http";
import { openHost } from "../../core/host/ssh";
import { captureRejection } from "./rejection";
import { allocatePort } from "./free-port";
import { startSshd, type Sshd } from "./sshd";
import { createLoopbackDialler } from "./zookeeper";

let sshd: Sshd;
let remote: Host;
let server: Server;
let port: number;

beforeAll(async () => {
  sshd = await startSshd();
  remote = await openHost("meta1", { connection: sshd.connection });
  server = createServer((incoming, outgoing) => void handleRequest(incoming, outgoing)).listen(
    0,
    "127.0.0.1",
  );
  await once(server, "listening");
  port = (server.address() as AddressInfo).port;
});

afterAll(async () => {
  await remote.close();
  server.closeAllConnections();
  server.close();
  await sshd.stop();
});

async function handleRequest(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
  let body = "";
  for await (const chunk of incoming) body += String(chunk);
  if (incoming.url === "/moved") outgoing.writeHead(307, { location: "http://10.0.0.9:34601/moved" }).end();
  else if (incoming.url === "/text") outgoing.end("not json");
  else if (incoming.url === "/broken") outgoing.writeHead(500).end("oops");
  else if (incoming.url === "/never") outgoing.write("{");
  else if (incoming.url === "/cut")
    outgoing.writeHead(200, { "content-length": 10 }).write("half", () => outgoing.destroy());
  else if (incoming.url === "/large") outgoing.end(Buffer.alloc(3_000_000, "x"));
  else
    outgoing.end(
      JSON.stringify({ url: incoming.url, method: incoming.method, headers: incoming.headers, body }),
    );
}

test("uses only the dialler's connection, and never resolves the host's name locally", async () => {
  const elsewhere: Dialler = {
    name: "meta1",
    address: "meta1.invalid",
    dial: () => createLoopbackDialler().dial(port),
  };
  expect(await requestText({ host: elsewhere, port }, "/text")).toMatchObject({
    status: 200,
    body: "not json",
  });
});

describe.each(["tcp", "ssh"])("over %s", (way) => {
  const getDialler = (): Dialler => (way === "ssh" ? remote : createLoopbackDialler());
  const getEndpoint = (): Endpoint => ({ host: getDialler(), port });

  test("sends a GET request with its query and headers", async () => {
    const response = await requestText(getEndpoint(), "/meta/apps?detail", { headers: { "x-token": "t" } });
    expect(response.status).toBe(200);
    expect(JSON.parse(response.body)).toMatchObject({
      url: "/meta/apps?detail",
      method: "GET",
      headers: { "x-token": "t", host: `127.0.0.1:${port}` },
    });
  });

  test("sends a body", async () => {
    const echoRequest = async (options: HttpOptions) =>
      JSON.parse((await requestText(getEndpoint(), "/x", options)).body) as unknown;
    expect(await echoRequest({ body: "üx" })).toMatchObject({ method: "POST", body: "üx" });
    expect(await echoRequest({ body: "{}", method: "PUT" })).toMatchObject({ method: "PUT" });
  });

  test("repeatable requests share a connection, and go on if the server has closed it", async () => {
    const endpoint = getEndpoint();
    let connections = 0;
    const count = () => connections++;
    const ask = async () => (await requestText(endpoint, "/text", { isRepeatable: true })).body;
    server.on("connection", count);
    for (let request = 0; request < 15; request++) expect(await ask()).toBe("not json");
    expect(connections).toBe(1);
    await requestText(endpoint, "/text");
    expect(connections).toBe(2);
    server.closeAllConnections();
    expect(await ask()).toBe("not json");
    closeIdleConnections(endpoint.host);
    expect(await ask()).toBe("not json");
    server.off("connection", count);
    closeIdleConnections(endpoint.host);
    expect(connections).toBe(4);
  });

  test("returns a redirect instead of following it", async () => {
    const response = await requestText(getEndpoint(), "/moved");
    expect(response).toMatchObject({
      status: 307,
      headers: { location: "http://10.0.0.9:34601/moved" },
      body: "",
    });
  });

  test("returns an error status as a response", async () => {
    expect(await requestText(getEndpoint(), "/broken")).toMatchObject({ status: 500, body: "oops" });
  });

  test("receives a large response completely, up to the limit", async () => {
    expect((await requestText(getEndpoint(), "/large")).body).toHaveLength(3_000_000);
    const error = await captureRejection(requestText(getEndpoint(), "/large", { maxBytes: 1000 }));
    expect(error.message).toContain("more than 1000 bytes");
  });

  test("a stalled or truncated response fails with the URL, and without credentials", async () => {
    const late = await captureRejection(requestText(getEndpoint(), "/never", { timeoutMs: 100 }));
    expect(late).toBeInstanceOf(HostUnreachable);
    expect(late.message).toContain(`http://127.0.0.1:${port}/never: no complete answer within 100 ms`);
    const cut = await captureRejection(
      requestText(getEndpoint(), "/cut", { headers: { authorization: "hunter2" } }),
    );
    expect(cut).toBeInstanceOf(HostUnreachable);
    expect(cut.message).not.toContain("hunter2");
  });

  test("fails if the port is closed or the peer does not speak HTTP", async () => {
    await expect(
      captureRejection(requestText({ host: getDialler(), port: await allocatePort() }, "/")),
    ).resolves.toMatchObject({
      kind: "refused",
    });
    // The client resets the connection when it cannot parse the answer.
    const other = createTcpServer((socket) => socket.on("error", () => socket.destroy()).end("imok"));
    other.listen(0, "127.0.0.1");
    await once(other, "listening");
    const error = await captureRejection(
      requestText({ host: getDialler(), port: (other.address() as AddressInfo).port }, "/"),
    );
    expect(error).toBeInstanceOf(HostUnreachable);
    other.close();
  });
});
