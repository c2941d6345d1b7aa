/**
 * Secured labs: `npm run lab -- up --security KIND`. The old servers, the new ones and the clients get their files from
 * one directory, which is made anew for each lab.
 *
 * - `digest`: DIGEST-MD5 for clients, and between the servers.
 * - `kerberos`: the same with Kerberos, as CDH sets it up. Each old host runs a copy of the KDC.
 * - `tls`: a TLS port beside the plain one, and `sslQuorum`. The key and trust stores cover PKCS12, JKS and PEM.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensurePackageGroup, LIBRARY_DIR } from "./assets";
import type { Disk } from "./disk";
import { getLabStatePath, filterByRole, type HostSpec } from "./layout";
import { runOrThrow } from "./shell";

export const SECURITY_KINDS = ["digest", "kerberos", "tls"] as const;
export type SecurityKind = (typeof SECURITY_KINDS)[number];

export interface Security {
  readonly kind: SecurityKind;
  /** Directory on this machine with the generated credentials. */
  readonly folder: string;
  /** Password of the clients' SASL login, or of the TLS stores. */
  readonly password: string;
  /** The directory of the KDC's programs. */
  readonly kdc?: string;
}

export const ZK_SECURE_PORT = 2281;
/** Directory of the credentials on every host. */
export const SECURITY_DIR = "/etc/zookeeper";
const REALM = "LAB.EXAMPLE.COM";
/** The name under which clients log in. */
export const CLIENT_USER = "app";

/**
 * Maps each credential file's name on a host to its name in the lab's directory. `{host}` stands for a server's name or
 * {@link CLIENT_USER}.
 */
export const SECURITY_FILES: Readonly<Record<SecurityKind, Readonly<Record<string, string>>>> = {
  digest: { "jaas.conf": "{host}.jaas" },
  kerberos: { "jaas.conf": "{host}.jaas", "own.keytab": "{host}.keytab", "krb5.conf": "krb5.conf" },
  tls: { "own.p12": "{host}.p12", "trust.jks": "trust.jks", "own.pem": "{host}.pem", "ca.pem": "ca.pem" },
};

export async function createLabSecurity(kind: SecurityKind, hosts: readonly HostSpec[]): Promise<Security> {
  const folder = getLabStatePath("security");
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const security = { kind, folder, password: `lab-${randomBytes(6).toString("hex")}` };
  const servers = hosts.filter(({ role }) => role.endsWith("zookeeper"));
  if (kind === "kerberos") return createKerberosRealm(security, servers);
  if (kind === "tls") await createCertificates(security, servers);
  else writeDigestLogins(security, servers);
  return security;
}

const isSasl = ({ kind }: Security) => kind !== "tls";

/** Returns the zoo.cfg lines that enable SASL or TLS on the old servers. */
export function getSecuritySettings(security: Security): string[] {
  if (!isSasl(security)) {
    return [
      `secureClientPort=${ZK_SECURE_PORT}`,
      "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
      ...Object.entries(getTlsStoreSettings(security)).map(([key, value]) => `${key}=${value}`),
      "sslQuorum=true",
      `ssl.quorum.keyStore.location=${SECURITY_DIR}/own.pem`,
      `ssl.quorum.trustStore.location=${SECURITY_DIR}/ca.pem`,
      "4lw.commands.whitelist=*",
    ];
  }
  return [
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ...["enableSasl", "learnerRequireSasl", "serverRequireSasl"].map((key) => `quorum.auth.${key}=true`),
    ...(security.kind === "kerberos"
      ? [
          "kerberos.removeHostFromPrincipal=true",
          "kerberos.removeRealmFromPrincipal=true",
          "quorum.auth.kerberos.servicePrincipal=zookeeper/_HOST",
        ]
      : []),
  ];
}

function getTlsStoreSettings({ password }: Security): Record<string, string> {
  return {
    "ssl.keyStore.location": `${SECURITY_DIR}/own.p12`,
    "ssl.keyStore.password": password,
    "ssl.trustStore.location": `${SECURITY_DIR}/trust.jks`,
    "ssl.trustStore.password": password,
  };
}

/**
 * Returns the JVM flags for servers and clients. Without `--add-exports`, ZooKeeper 3.4 cannot find the default realm
 * on Java 17 and later.
 */
export function getSecurityJvmFlags(security: Security): string[] {
  return [
    ...(isSasl(security) ? [`-Djava.security.auth.login.config=${SECURITY_DIR}/jaas.conf`] : []),
    ...(security.kind === "kerberos"
      ? [
          `-Djava.security.krb5.conf=${SECURITY_DIR}/krb5.conf`,
          "--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED",
        ]
      : []),
  ];
}

/**
 * Installs the credentials of an old server. An `app` or ClickHouse host gets a client's credentials instead, plus
 * client.cfg for `ZKClientConfig`.
 */
export function installSecurityFiles(disk: Disk, { name, role }: HostSpec, security: Security): void {
  const isClient = role === "app" || role === "clickhouse";
  if (role !== "old-zookeeper" && !isClient) return;
  for (const [file, local] of Object.entries(SECURITY_FILES[security.kind])) {
    const content = readFileSync(
      join(security.folder, local.replace("{host}", isClient ? CLIENT_USER : name)),
    );
    disk.write(`${SECURITY_DIR}/${file}`, content, 0o400);
  }
  if (isClient) {
    const tls = {
      "client.secure": "true",
      clientCnxnSocket: "org.apache.zookeeper.ClientCnxnSocketNetty",
      ...getTlsStoreSettings(security),
    };
    const entries = Object.entries(isSasl(security) ? {} : tls);
    disk.write(
      `${SECURITY_DIR}/client.cfg`,
      entries.map(([key, value]) => `zookeeper.${key}=${value}\n`).join(""),
      0o400,
    );
  } else if (security.kdc) installKdc(disk, security.folder, security.kdc);
}

/** Returns the files and secrets for the stack's `target`. The other security settings are discovered from the source. */
export function getSecureTargetArgs(security: Security): Record<string, unknown> {
  const files = Object.entries(SECURITY_FILES[security.kind]).map(([file, local]) => [
    file.replace(".", "-"),
    { path: `${SECURITY_DIR}/${file}`, localPath: join(security.folder, local) },
  ]);
  const passwords = Object.entries(getTlsStoreSettings(security)).filter(([key]) =>
    key.endsWith(".password"),
  );
  return {
    files: Object.fromEntries(files) as unknown,
    // The authenticated client has znodes that only it may read.
    notInherited: ["existsWithoutRead"],
    ...(!isSasl(security) && { secretSettings: Object.fromEntries(passwords) }),
  };
}

function renderJaasConfig(module: string, sections: Readonly<Record<string, string>>): string {
  return Object.entries(sections)
    .map(([name, options]) => `${name} {\n  ${module} required\n  ${options};\n};\n`)
    .join("");
}

function writeDigestLogins({ folder, password }: Security, servers: readonly HostSpec[]): void {
  const module = "org.apache.zookeeper.server.auth.DigestLoginModule";
  const serverConfig = renderJaasConfig(module, {
    Server: `user_${CLIENT_USER}="${password}"`,
    QuorumServer: `user_peer="${password}-peer"`,
    QuorumLearner: `username="peer" password="${password}-peer"`,
  });
  for (const { name } of servers) writeFileSync(join(folder, `${name}.jaas`), serverConfig);
  writeFileSync(
    join(folder, `${CLIENT_USER}.jaas`),
    renderJaasConfig(module, { Client: `username="${CLIENT_USER}" password="${password}"` }),
  );
}

async function createKerberosRealm(made: Security, servers: readonly HostSpec[]): Promise<Security> {
  const kdc = await ensurePackageGroup("kerberos");
  const security = { ...made, kdc };
  const { folder, password } = security;
  const kdcs = filterByRole(servers, "old-zookeeper").map(({ address }) => `    kdc = ${address}\n`);
  writeFileSync(
    join(folder, "krb5.conf"),
    `[libdefaults]\n  default_realm = ${REALM}\n  udp_preference_limit = 1\n[realms]\n  ${REALM} = {\n${kdcs.join("")}  }\n`,
  );
  mkdirSync(join(folder, "kdc"));
  writeFileSync(join(folder, "kdc.conf"), renderKdcConf(join(folder, "kdc"), kdc));
  await runKerberosTool(security, ["kdb5_util", "create", "-s"], `${password}\n${password}\n`);
  const principals = [
    ...servers.map(({ name }) => [name, `zookeeper/${name}`] as const),
    [CLIENT_USER, CLIENT_USER] as const,
  ];
  await runKadmin(
    security,
    principals.flatMap(([name, principal]) => [
      `addprinc -randkey ${principal}`,
      `ktadd -k ${folder}/${name}.keytab ${principal}`,
    ]),
  );
  for (const [name, principal] of principals) {
    const options = `useKeyTab=true keyTab="${SECURITY_DIR}/own.keytab" storeKey=true useTicketCache=false principal="${principal}@${REALM}"`;
    const sections = name === CLIENT_USER ? ["Client"] : ["Server", "QuorumServer", "QuorumLearner"];
    const text = renderJaasConfig(
      "com.sun.security.auth.module.Krb5LoginModule",
      Object.fromEntries(sections.map((section) => [section, options])),
    );
    writeFileSync(join(folder, `${name}.jaas`), text);
  }
  return security;
}

/** Runs kadmin commands on the lab's master database. The hosts' KDCs keep the copies that they were given earlier. */
function runKadmin(security: Security, commands: readonly string[]): Promise<string> {
  return runKerberosTool(
    security,
    ["kadmin.local", "-p", "lab"],
    commands.map((command) => `${command}\n`).join(""),
  );
}

const getLibraryDir = (home: string) => `${home}/usr/${LIBRARY_DIR}`;

function runKerberosTool(
  { folder, kdc = "" }: Security,
  [program, ...args]: readonly string[],
  input: string,
): Promise<string> {
  const environment = [
    `KRB5_CONFIG=${folder}/krb5.conf`,
    `KRB5_KDC_PROFILE=${folder}/kdc.conf`,
    `LD_LIBRARY_PATH=${getLibraryDir(kdc)}`,
  ];
  return runOrThrow(["env", ...environment, `${kdc}/usr/sbin/${program}`, ...args], input);
}

function renderKdcConf(database: string, home: string): string {
  return `[realms]
  ${REALM} = {
    database_name = ${database}/principal
    key_stash_file = ${database}/stash
  }
[dbmodules]
  db_module_dir = ${getLibraryDir(home)}/krb5/plugins/kdb
`;
}

function installKdc(disk: Disk, folder: string, programs: string): void {
  const [home, database] = ["/opt/kerberos", "/var/lib/kdc"];
  disk.mountReadOnly(home, programs);
  for (const file of readdirSync(join(folder, "kdc")))
    disk.write(`${database}/${file}`, readFileSync(join(folder, "kdc", file)), 0o600);
  disk.write(`${database}/kdc.conf`, renderKdcConf(database, home));
  const environment = `KRB5_CONFIG=${SECURITY_DIR}/krb5.conf KRB5_KDC_PROFILE=${database}/kdc.conf LD_LIBRARY_PATH=${getLibraryDir(home)}`;
  disk.addBootScript("kdc", `#!/bin/sh\n${environment} exec ${home}/usr/sbin/krb5kdc -n\n`);
}

const NEW_KEY_OPTIONS = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30"];

async function createCertificates(security: Security, servers: readonly HostSpec[]): Promise<void> {
  const { folder, password } = security;
  await createCertificateAuthority(folder, "ca");
  const trust = [
    "-noprompt",
    "-file",
    `${folder}/ca.pem`,
    "-keystore",
    `${folder}/trust.jks`,
    "-storetype",
    "JKS",
  ];
  await Promise.all([
    runOrThrow(["keytool", "-importcert", ...trust], `${password}\n${password}\n`),
    issueCertificate(security, CLIENT_USER, []),
    ...servers.map((server) => issueCertificate(security, server.name, [server])),
  ]);
}

/** Writes `NAME.pem` and `NAME.key`. */
export async function createCertificateAuthority(folder: string, name: string): Promise<void> {
  const files = ["-keyout", `${folder}/${name}.key`, "-out", `${folder}/${name}.pem`];
  await runOrThrow(["openssl", "req", "-x509", ...NEW_KEY_OPTIONS, "-subj", `/CN=lab ${name}`, ...files]);
}

/** Writes `NAME.pem` and `NAME.p12`, with a certificate that is valid for `hosts`. */
export async function issueCertificate(
  { folder, password }: Pick<Security, "folder" | "password">,
  name: string,
  hosts: readonly Pick<HostSpec, "name" | "address">[],
  { authority = "ca", usage = "serverAuth,clientAuth" } = {},
): Promise<void> {
  const names = hosts.map((host) => `DNS:${host.name},IP:${host.address}`).join();
  const extensions = [
    "basicConstraints=CA:FALSE",
    `extendedKeyUsage=${usage}`,
    ...(names ? [`subjectAltName=${names}`] : []),
  ];
  const signer = ["-CA", `${folder}/${authority}.pem`, "-CAkey", `${folder}/${authority}.key`];
  const request = [
    "openssl",
    "req",
    "-x509",
    ...NEW_KEY_OPTIONS,
    ...signer,
    "-subj",
    `/CN=${name}`,
    "-keyout",
    "-",
  ];
  const pem = `${folder}/${name}.pem`;
  writeFileSync(
    pem,
    `${await runOrThrow([...request, ...extensions.flatMap((extension) => ["-addext", extension])])}\n`,
  );
  await runOrThrow(
    ["openssl", "pkcs12", "-export", "-in", pem, "-out", `${folder}/${name}.p12`, "-passout", "stdin"],
    `${password}\n`,
  );
}
