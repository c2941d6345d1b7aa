/**
 * Opens key stores and trust stores as ZooKeeper does (`X509Util`). Node reads PEM. Java's own formats are opened by the
 * keytool of the server's host, which receives the store and its password on its standard input.
 */
import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import type { SecureContextOptions } from "node:tls";
import { Refusal, textOf } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { defineScript } from "../../host/script";
import type { Settings } from "../config/settings";

/** A server's settings and files, either as the server is running now or as it will be installed. */
export interface Configured {
  readonly host: Host;
  readonly settings: Settings;
  /** Set if the server is running. */
  readonly pid?: number;
  /**
   * @param setting the setting that names the file, for error messages
   * @throws Refusal if the file does not exist
   */
  readFile(path: string, setting: string): Promise<Buffer>;
}

/** The prefix of the TLS settings: `ssl` for client connections, and `ssl.quorum` for connections between servers. */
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

/** Reads the server's certificate, followed by its issuers. @throws Refusal if the key store cannot be opened */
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

/** @returns undefined if no trust store is configured, in which case the JVM's default applies */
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

/** Reads the server's key and certificate for Node's `tls`. Never write the result to disk. */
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

/** keytool requires a password for an exported store. The value is no secret, because SSH protects the transfer. */
const IN_TRANSIT = "in-transit";

const runKeytoolScript = defineScript<{ storeType: string; pid?: number; exportPassword?: string }>(
  __dirname,
  "scripts/run-keytool.sh",
).returning((output) => output);

/** Keyed by a hash of keytool's input. Cached because keytool takes a second to start, while clients may be waiting. */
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
