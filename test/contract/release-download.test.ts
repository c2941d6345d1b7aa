/** `init` behind a proxy, with the real curl. The proxy is a fake that answers for Apache's site itself. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findRelease } from "../../cli/init/release";

const SITE = "archive.apache.org";
const SHA512 = "ab".repeat(64);

const directory = mkdtempSync(join(tmpdir(), "release-"));
const [key, certificate] = [join(directory, "key"), join(directory, "certificate")];
const proxy = createServer();

beforeAll(async () => {
  const request = ["req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", `/CN=${SITE}`];
  execFileSync("openssl", [...request, "-keyout", key, "-out", certificate], { stdio: "ignore" });
  const site = createTlsServer(
    { key: readFileSync(key), cert: readFileSync(certificate) },
    ({ url }, response) => response.writeHead(url?.includes("3.9.5") ? 200 : 404).end(`${SHA512}  archive\n`),
  );
  proxy.on("connect", (_, socket) => {
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    site.emit("connection", socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
});
afterEach(() => jest.restoreAllMocks());
afterAll(() => {
  proxy.close();
  rmSync(directory, { recursive: true });
});

function useProxy(more: NodeJS.ProcessEnv = {}): void {
  const HTTPS_PROXY = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  jest.replaceProperty(process, "env", { PATH: process.env["PATH"], HTTPS_PROXY, ...more });
}

test("the checksum is fetched through HTTPS_PROXY, and an unpublished release is refused", async () => {
  useProxy({ CURL_CA_BUNDLE: certificate });
  expect((await findRelease({ release: "3.9.5" }, undefined)).distribution.sha512).toBe(SHA512);
  await expect(findRelease({ release: "9.9.9" }, undefined)).rejects.toThrow("the status 404");
});

test("a proxy cannot pass for Apache without a trusted certificate", async () => {
  useProxy();
  await expect(findRelease({ release: "3.9.5" }, undefined)).rejects.toThrow(
    /certificate.*HTTPS_PROXY is set/s,
  );
});
