/** The downloads of `init`, with the real curl behind a proxy. The proxy is a fake that answers for Apache's sites itself. */
import { execFile, execFileSync } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rootCertificates } from "node:tls";
import { promisify } from "node:util";
import { download } from "../../cli/init/curl";
import { fetchArchive, findRelease } from "../../cli/init/release";
import { allocatePort } from "./free-port";

const NAME = "apache-zookeeper-3.9.5-bin.tar.gz";
const ARCHIVE = randomBytes(30_000);
const SHA512 = hash("sha512", ARCHIVE);
const RELEASE = { version: "3.9.5", distribution: { path: NAME, sha512: SHA512 } };
const operator = { log: () => {} };

const directory = mkdtempSync(join(tmpdir(), "release-"));
const [key, certificate] = [join(directory, "key"), join(directory, "certificate")];
const proxy = createServer();
const formatProxyUrl = () => `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;

let project: string;
/** Each request for the archive, as its site and its first byte. */
let requests: string[];
let serveArchive: (
  site: string,
  start: number,
) => { readonly content: Buffer; readonly maxBytes?: number } | undefined;

const answer: RequestListener = ({ url = "", headers: { host = "", range } }, response) => {
  if (!url.includes("3.9.5")) return void response.writeHead(404).end();
  if (url.endsWith(".sha512")) return void response.end(`${SHA512}  ${NAME}\n`);
  const start = Number(/\d+/.exec(range ?? "0")?.[0]);
  requests.push(`${host} ${start}`);
  const { content, maxBytes = Infinity } = serveArchive(host, start) ?? {};
  if (!content) return void response.writeHead(404).end();
  response.writeHead(range ? 206 : 200, {
    "Content-Length": content.length - start,
    "Content-Range": `bytes ${start}-${content.length - 1}/${content.length}`,
  });
  response.write(content.subarray(start, start + maxBytes), () => response.socket?.end());
};

beforeAll(async () => {
  const request = ["req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=*.apache.org"];
  execFileSync("openssl", [...request, "-keyout", key, "-out", certificate], { stdio: "ignore" });
  const site = createTlsServer({ key: readFileSync(key), cert: readFileSync(certificate) }, answer);
  proxy.on("connect", (_, socket) => {
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    site.emit("connection", socket);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
});
beforeEach(() => {
  project = mkdtempSync(join(directory, "project-"));
  writeFileSync(join(project, "Pulumi.yaml"), "");
  jest.spyOn(process, "cwd").mockReturnValue(project);
  requests = [];
  useEnv({ HTTPS_PROXY: formatProxyUrl(), CURL_CA_BUNDLE: certificate });
});
afterEach(() => jest.restoreAllMocks());
afterAll(() => {
  proxy.close();
  rmSync(directory, { recursive: true });
});

function useEnv(env: NodeJS.ProcessEnv): void {
  jest.replaceProperty(process, "env", { PATH: process.env["PATH"], CURL_HOME: project, ...env });
}

const listDownloads = () => readdirSync(project).filter((name) => name.startsWith(NAME));

test("the checksum is fetched through HTTPS_PROXY, and an unpublished release is refused", async () => {
  expect(await findRelease({ release: "3.9.5" })).toEqual(RELEASE);
  await expect(findRelease({ release: "9.9.9" })).rejects.toThrow(/404.*\[init-release-unknown\]/);
});

test("a proxy in .curlrc is used, but cannot pass for Apache without a trusted certificate", async () => {
  writeFileSync(join(project, ".curlrc"), `proxy = ${formatProxyUrl()}\ninsecure\ninclude\n`);
  useEnv({ CURL_CA_BUNDLE: certificate });
  expect(await findRelease({ release: "3.9.5" })).toEqual(RELEASE);
  useEnv({ HTTPS_PROXY: formatProxyUrl() });
  await expect(findRelease({ release: "3.9.5" })).rejects.toThrow(/certificate.*HTTPS_PROXY is set/s);
});

test("a certificate that only Node was given is trusted, although curl has its own", async () => {
  // Node reads the variable when it starts.
  const program = `require("./cli/init/curl").download(process.argv[1]).then((body) => console.log(String(body)))`;
  const args = ["--require", "tsx/cjs", "-e", program, "https://archive.apache.org/3.9.5.sha512"];
  const CURL_CA_BUNDLE = join(project, "other.pem");
  writeFileSync(CURL_CA_BUNDLE, rootCertificates[0]!);
  const env = { ...process.env, CURL_CA_BUNDLE, NODE_EXTRA_CA_CERTS: certificate };
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    cwd: join(__dirname, "../.."),
    env,
  });
  expect(stdout).toContain(SHA512);
});

test("a failure names the cause for each address, and no login", async () => {
  const port = await allocatePort();
  writeFileSync(join(project, ".curlrc"), `resolve = mirror.example.com:${port}:127.0.0.1,127.0.0.2\n`);
  const failure = download(`http://deploy:hunter2@mirror.example.com:${port}/${NAME}`);
  await expect(failure).rejects.toThrow(/127\.0\.0\.1 .*refused.*127\.0\.0\.2 .*refused/);
  await expect(failure).rejects.not.toThrow("hunter2");
});

test("a current release comes from the CDN, and only once", async () => {
  serveArchive = () => ({ content: ARCHIVE });
  await fetchArchive(RELEASE, operator);
  await fetchArchive(RELEASE, operator);
  expect(requests).toEqual(["dlcdn.apache.org 0"]);
  expect(listDownloads()).toEqual([NAME]);
});

test("an old release comes from the archive, and resumes within one init and in the next", async () => {
  serveArchive = (site, start) =>
    site === "archive.apache.org" && start < 20_000 ? { content: ARCHIVE, maxBytes: 10_000 } : undefined;
  await expect(fetchArchive(RELEASE, operator)).rejects.toThrow("[init-download-failed]");
  serveArchive = (site) => (site === "archive.apache.org" ? { content: ARCHIVE } : undefined);
  await fetchArchive(RELEASE, operator);
  const starts = requests
    .filter((request) => request.startsWith("archive"))
    .map((request) => request.split(" ")[1]);
  expect(starts).toEqual(["0", "10000", "20000", "20000"]);
  expect(readFileSync(join(project, NAME))).toEqual(ARCHIVE);
});

test("a download with another checksum is discarded, and the operator's own file is kept", async () => {
  serveArchive = () => ({ content: Buffer.from("Please log in") });
  await expect(fetchArchive(RELEASE, operator)).rejects.toThrow("does not have the published SHA-512");
  expect(listDownloads()).toEqual([]);
  writeFileSync(join(project, NAME), "patched");
  await expect(fetchArchive(RELEASE, operator)).rejects.toThrow("[init-other-archive]");
  expect(listDownloads()).toEqual([NAME]);
});
