/**
 * Opens key stores and trust stores as ZooKeeper does (`X509Util`). Node reads PEM. Java's own formats are opened by the
 * keytool of the server's host, which gets them, and their passwords, on its standard input.
 */
import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import type { SecureContextOptions } from "node:tls";
import { Refusal, textOf } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import type { Settings } from "../config/settings";

/** A server's settings and files: those that it runs on, or those that it will get. */
export interface Configured {
  readonly host: Host;
  readonly settings: Settings;
  /** Set if it runs. */
  readonly pid?: number;
  /** @param setting what names the file @throws Refusal if there is none */
  readFile(path: string, setting: string): Promise<Buffer>;
}

/** What the settings of the TLS towards clients begin with, and those of the TLS between the servers. */
export type TlsPrefix = "ssl" | "ssl.quorum";

interface Store {
  readonly setting: string;
  readonly path: string;
  readonly type: string;
  readonly content: Buffer;
  readonly password: string;
}

async function readStore(server: Configured, setting: string): Promise<Store> {
  const of = (part: string) => server.settings.get(`${setting}.${part}`);
  const [path = "", passwordPath] = [of("location"), of("passwordPath")];
  const content = await server.readFile(path, `${setting}.location`);
  const inFile = passwordPath && String(await server.readFile(passwordPath, `${setting}.passwordPath`));
  const type = (of("type") || (path.split(".").at(-1) ?? "")).toUpperCase().replace(/^P12$/, "PKCS12");
  return { setting, path, type, content, password: inFile?.replace(/\r?\n$/, "") ?? of("password") ?? "" };
}

/** The server's own certificate, followed by those that have signed it. @throws Refusal if the store does not open */
export async function readChain(server: Configured, prefix: TlsPrefix): Promise<X509Certificate[]> {
  const store = await readStore(server, `${prefix}.keyStore`);
  if (store.type !== "PEM") {
    const entries = (await keytool(server, store)).split("Entry type: ");
    return certificatesIn(server, store, entries.find((one) => one.startsWith("PrivateKeyEntry")) ?? "");
  }
  const chain = certificatesIn(server, store, String(store.content));
  const key = opening(server, store, () =>
    createPrivateKey({ key: store.content, passphrase: store.password }),
  );
  if (!chain[0]?.checkPrivateKey(key))
    throw unopened(server, store, "its key is not that of its first certificate");
  return chain;
}

/** @returns undefined without a trust store: the JVM's own counts then */
export async function readTrusted(
  server: Configured,
  prefix: TlsPrefix,
): Promise<X509Certificate[] | undefined> {
  if (!server.settings.get(`${prefix}.trustStore.location`)) return undefined;
  const store = await readStore(server, `${prefix}.trustStore`);
  return certificatesIn(
    server,
    store,
    store.type === "PEM" ? String(store.content) : await keytool(server, store),
  );
}

/** The server's key and certificate, for Node's `tls`. Keep them in memory alone. */
export async function readIdentity(server: Configured, prefix: TlsPrefix): Promise<SecureContextOptions> {
  const store = await readStore(server, `${prefix}.keyStore`);
  if (store.type === "PEM") return { key: store.content, cert: store.content, passphrase: store.password };
  return { pfx: Buffer.from(await keytool(server, store, IN_TRANSIT), "base64"), passphrase: IN_TRANSIT };
}

function certificatesIn(server: Configured, store: Store, text: string): X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (!blocks) throw unopened(server, store, "it has no certificate of that kind");
  return opening(server, store, () => blocks.map((block) => new X509Certificate(block)));
}

function opening<Opened>(server: Configured, store: Store, open: () => Opened): Opened {
  try {
    return open();
  } catch (error) {
    throw unopened(server, store, textOf(error));
  }
}

function unopened({ host, pid }: Configured, { setting, path, type }: Store, why: string): Refusal {
  return new Refusal([
    {
      code: "tls-store-unreadable",
      where: `${host.name}:${path}`,
      found: `a store that does not open as ${type}: ${why}`,
      expected: `for ${setting}.location, a PEM, JKS or PKCS12 file, and its password`,
      fix:
        pid === undefined
          ? `Correct the file, or ${setting}.type in zooCfg. Its password goes into secretSettings, as ${setting}.password.`
          : "Put back the file that the server was started with.",
    },
  ]);
}

/** keytool wants a password for what it exports. SSH protects it. */
const IN_TRANSIT = "in-transit";

const runKeytoolScript = defineScript<{ storeType: string; pid?: number; exportPassword?: string }>(
  __dirname,
  "scripts/run-keytool.sh",
).returning((output) => output);

/** By a hash of all that keytool gets. It takes a second to start, and clients may be waiting. */
const printed = new Map<string, string>();

/** @returns the certificates of the store, or, with `exportPassword`, the whole store as PKCS12 in base64 */
async function keytool(server: Configured, store: Store, exportPassword = ""): Promise<string> {
  const stdin = Buffer.concat([Buffer.from(`${store.password}\n`), store.content]);
  const hash = createHash("sha256").update(`${exportPassword} ${store.type}`).update(stdin).digest("hex");
  const known = printed.get(hash);
  if (known !== undefined) return known;
  const params = { storeType: store.type, pid: server.pid, exportPassword };
  const { code, stdout, stderr } = await server.host.exec(runKeytoolScript, params, { stdin, accept: "any" });
  if (code !== 0) throw unopened(server, store, (stdout || stderr).trim().split("\n")[0] ?? "");
  printed.set(hash, stdout);
  return stdout;
}
