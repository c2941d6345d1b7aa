/** The OpenSSH client with a real KDC, and an sshd that offers to identify itself with Kerberos instead of its host key. */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connectionSchema } from "../../core/arguments/hosts";
import { ConnectionResolver } from "../../core/configuration/connections";
import { createSshConfigLookup } from "../../core/configuration/openssh";
import { openHost } from "../../core/host/ssh";
import { ensurePackageGroup, LIBRARY_DIR } from "../lab/assets";
import { allocatePort } from "./free-port";
import { generateKeyPair, readPublicKey, startSshd, type Sshd } from "./sshd";

const directory = mkdtempSync(join(tmpdir(), "kerberos-"));
const path = (name: string) => join(directory, name);

let kdc: ChildProcess;
let sshd: Sshd;

beforeAll(async () => {
  const usr = join(await ensurePackageGroup("kerberos"), "usr");
  const port = await allocatePort();
  writeFileSync(
    path("krb5.conf"),
    `[libdefaults]
default_realm = EXAMPLE.COM
dns_canonicalize_hostname = false
udp_preference_limit = 1
default_keytab_name = ${path("host.keytab")}
default_client_keytab_name = ${path("root.keytab")}
default_ccache_name = ${path("tickets")}
default_rcache_name = none:
[realms]
EXAMPLE.COM = {
  kdc = 127.0.0.1:${port}
  kdc_listen = 127.0.0.1:${port}
  kdc_tcp_listen = 127.0.0.1:${port}
  database_name = ${path("principals")}
  key_stash_file = ${path("stash")}
}
[dbmodules]
db_module_dir = ${usr}/${LIBRARY_DIR}/krb5/plugins/kdb
`,
  );
  const env = { KRB5_CONFIG: path("krb5.conf"), LD_LIBRARY_PATH: join(usr, LIBRARY_DIR) };
  const runTool = (name: string, ...args: string[]) =>
    execFileSync(join(usr, "sbin", name), args, { env, stdio: "pipe" });
  runTool("kdb5_util", "create", "-s", "-P", "master");
  for (const [keytab, principal] of Object.entries({ host: "host/zk1.example.com", root: "root" }))
    for (const query of ["addprinc -randkey", `ktadd -k ${path(keytab)}.keytab`])
      runTool("kadmin.local", "-p", "test", "-q", `${query} ${principal}`);
  const started = spawn(join(usr, "sbin/krb5kdc"), ["-n"], { env });
  kdc = started;
  await once(started.stderr, "data");
  process.env["KRB5_CONFIG"] = env.KRB5_CONFIG;
  sshd = await startSshd([
    "GSSAPIAuthentication yes",
    "GSSAPIKeyExchange yes",
    "GSSAPIStrictAcceptorCheck no",
  ]);
}, 120_000);

afterAll(async () => {
  delete process.env["KRB5_CONFIG"];
  kdc.kill();
  await sshd.stop();
  rmSync(directory, { recursive: true });
});

async function logIn(hostKey: string | undefined): Promise<string> {
  const settings = [
    "GSSAPIAuthentication yes",
    "GSSAPIKeyExchange yes",
    "GSSAPIServerIdentity zk1.example.com",
    // Requires the OpenSSH client.
    `CertificateFile ${path("missing")}`,
  ];
  writeFileSync(path("ssh-config"), settings.join("\n"));
  const resolver = new ConnectionResolver(createSshConfigLookup(path("ssh-config")), { dialErrorLimit: 1 });
  const written = { host: "127.0.0.1", port: sshd.port, user: "root", hostKey };
  const host = await openHost("zk1", {
    connection: connectionSchema.parse(resolver.complete("zk1", written).connection),
  });
  return (await host.run(["id", "-un"]).finally(() => host.close())).stdout;
}

test("the user logs in with a ticket", async () => {
  await expect(logIn(sshd.connection.hostKey)).resolves.toBe("root\n");
});

test("GSSAPIKeyExchange does not replace the pinned host key", async () => {
  generateKeyPair(path("other"));
  await expect(logIn(readPublicKey(path("other.pub")))).rejects.toMatchObject({ code: "host-key-mismatch" });
});
