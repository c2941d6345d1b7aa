/** Logins that only the OpenSSH client can make, from a real configuration file to a real sshd. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { connectionSchema } from "../../core/arguments/hosts";
import { ConnectionResolver } from "../../core/configuration/connections";
import { createSshConfigLookup } from "../../core/configuration/openssh";
import type { Connection } from "../../core/host/contract";
import { openHost } from "../../core/host/ssh";
import { fetchHostKey, formatKeyFingerprint } from "../../stacks/host-keys";
import { pollUntil } from "../lab/wait";
import { captureRejection } from "./rejection";
import { generateKeyPair, readPublicKey, startSshd, type Sshd } from "./sshd";

let sshd: Sshd;
let agent: ReturnType<typeof spawn>;
const path = (name: string) => `${sshd.directory}/${name}`;
const STRANGERS = ["a", "b", "c", "d", "e", "f", "g"];

const waitUntil = (what: string, isMet: () => boolean) =>
  pollUntil(what, async () => (isMet() ? undefined : "not yet"), 20_000);

beforeAll(async () => {
  // The host's keep-alive requests must be answered too.
  sshd = await startSshd(["ClientAliveInterval 1", "ClientAliveCountMax 1"]);
  for (const name of ["authority", "signed", ...STRANGERS]) generateKeyPair(path(name));
  execFileSync("ssh-keygen", ["-qs", path("authority"), "-I", "test", "-n", "root", path("signed.pub")]);
  copyFileSync(path("user.pub"), path("only.pub"));
  writeFileSync(path("user.pub"), `cert-authority ${readPublicKey(path("authority.pub"))}\n`, { flag: "a" });
  writeFileSync(path("known"), `[127.0.0.1]:${sshd.port} ${sshd.connection.hostKey}\n`);
  agent = spawn("ssh-agent", ["-D", "-a", path("agent")], { stdio: "ignore" });
  await waitUntil("the agent", () => existsSync(path("agent")));
});

afterAll(async () => {
  agent.kill();
  await sshd.stop();
});

function loadAgent(...keys: string[]): string {
  const env = { ...process.env, SSH_AUTH_SOCK: path("agent") };
  for (const args of [["-D"], keys.map(path)]) execFileSync("ssh-add", args, { env, stdio: "ignore" });
  return `IdentityAgent ${path("agent")}`;
}

let configCount = 0;

/** Completes `{ host: "zk1" }` from a configuration with these lines. */
function resolveConnection(lines: readonly string[], written: Partial<Connection> = {}): Connection {
  const config = path(`ssh-config-${++configCount}`);
  const common = ["HostName 127.0.0.1", `Port ${sshd.port}`, `UserKnownHostsFile ${path("known")}`];
  writeFileSync(config, ["Host zk1", ...lines, "Host *", "User root", ...common, ""].join("\n"));
  const resolver = new ConnectionResolver(createSshConfigLookup(config), { dialErrorLimit: 1 });
  const { connection, problems } = resolver.complete("zk1", { host: "zk1", ...written });
  expect(problems).toEqual([]);
  return connectionSchema.parse(connection);
}

async function runOnce(connection: Connection, argv = ["id", "-un"]): Promise<string> {
  const host = await openHost("zk1", { connection });
  return (await host.run(argv).finally(() => host.close())).stdout;
}

const formatProxyCommand = () =>
  `ProxyCommand ssh -F none -i ${path("signed")} -o UserKnownHostsFile=${path("known")} -p %p -W %h:%p root@%h`;

test.each<[string, boolean, () => string[]]>([
  ["a certificate beside its key", true, () => [`IdentityFile ${path("signed")}`]],
  ["a certificate in the agent", false, () => [loadAgent("signed")]],
  [
    "one of many keys in the agent",
    true,
    () => [loadAgent(...STRANGERS, "user"), "IdentitiesOnly yes", `IdentityFile ${path("only.pub")}`],
  ],
  ["a ProxyCommand", true, () => [`IdentityFile ${path("signed")}`, formatProxyCommand()]],
  [
    "a jump host that needs a certificate",
    true,
    () => [loadAgent("user"), "ProxyJump bastion", "Host bastion", `IdentityFile ${path("signed")}`],
  ],
])("logs in with %s, and reads the host key", async (_, isRequired, buildLines) => {
  const connection = resolveConnection(buildLines());
  expect(connection.systemSsh?.().isRequired).toBe(isRequired);
  await expect(runOnce(connection)).resolves.toBe("root\n");
  await expect(fetchHostKey("zk1", connection)).resolves.toBe(sshd.connection.hostKey);
});

test("an idle connection outlasts the host's keep-alive limit", async () => {
  const connection = resolveConnection([`IdentityFile ${path("signed")}`]);
  await expect(runOnce(connection, ["sleep", "3"])).resolves.toBe("");
});

test("the pinned host key counts, whatever the configuration trusts", async () => {
  const hostKey = readPublicKey(path("a.pub"));
  const lines = [`IdentityFile ${path("signed")}`, "StrictHostKeyChecking no"];
  const error = await captureRejection(runOnce(resolveConnection(lines, { hostKey })));
  expect(error).toMatchObject({ code: "host-key-mismatch" });
  expect(error.message).toContain(formatKeyFingerprint(sshd.connection.hostKey ?? ""));
});

test("a key that a KnownHostsCommand prints does not replace the pinned one", async () => {
  const lines = [
    `IdentityFile ${path("signed")}`,
    `KnownHostsCommand /bin/echo %H ${sshd.connection.hostKey}`,
  ];
  const connection = resolveConnection(lines, { hostKey: readPublicKey(path("a.pub")) });
  expect(await captureRejection(runOnce(connection))).toMatchObject({ code: "host-key-mismatch" });
  await expect(runOnce(resolveConnection(lines))).resolves.toBe("root\n");
});

test("a KnownHostsCommand that applies only to the default user does not replace the pinned key either", async () => {
  const config = path("ssh-config-match");
  const command = `KnownHostsCommand /bin/echo %H ${sshd.connection.hostKey}`;
  // Without `final`, the lookup would match too, because the local user is root.
  writeFileSync(config, `IdentityFile ${path("signed")}\nMatch final user root\n${command}\n`);
  const resolver = new ConnectionResolver(createSshConfigLookup(config), { dialErrorLimit: 1 });
  const written = { host: "127.0.0.1", port: sshd.port, hostKey: readPublicKey(path("a.pub")) };
  const connection = connectionSchema.parse(resolver.complete("zk1", written).connection);
  expect(await captureRejection(runOnce(connection))).toMatchObject({ code: "host-key-mismatch" });
});

test("the pinned address counts, whatever the alias stands for now", async () => {
  const connection = resolveConnection([`IdentityFile ${path("signed")}`, "HostName 127.0.0.2"]);
  const { host, hostKey } = sshd.connection;
  await expect(runOnce({ ...connection, host, hostKey })).resolves.toBe("root\n");
});

test("too many keys are reported as a refused login, not as a host that is down", async () => {
  const error = await captureRejection(runOnce(resolveConnection([loadAgent(...STRANGERS, "user")])));
  expect(error).toMatchObject({ code: "ssh-login-refused" });
  expect(error.message).toContain("Too many authentication failures");
});

test("a failing ProxyCommand is reported in its own words", async () => {
  const connection = resolveConnection(["ProxyCommand sh -c 'echo the token has expired >&2'"]);
  const error = await captureRejection(runOnce(connection));
  expect(error).toMatchObject({ code: "ssh-unreachable" });
  expect(error.message).toContain("the token has expired");
});

test("a user name with shell syntax never reaches the operator's local commands", () => {
  const config = path("ssh-config-tokens");
  writeFileSync(config, `Match exec "true %r"\nHost *\nProxyCommand true %r\n`);
  const resolver = new ConnectionResolver(createSshConfigLookup(config), {});
  const { connection } = resolver.complete("zk1", { host: "zk1", user: `$(touch ${path("injected")})` });
  expect(connection).not.toHaveProperty("systemSsh");
  expect(existsSync(path("injected"))).toBe(false);
});

test("ssh and its ProxyCommand end when the process that started them is killed", async () => {
  const proxy = formatProxyCommand().replace("ProxyCommand", () => `echo $$ > ${path("proxy.pid")}; exec`);
  const connection = resolveConnection([`IdentityFile ${path("signed")}`, `ProxyCommand sh -c '${proxy}'`]);
  const program = `
    const [connection, systemSsh] = JSON.parse(process.argv[1]);
    require("./core/host/ssh").openHost("zk1", { connection: { ...connection, systemSsh: () => systemSsh } })
      .then((host) => host.run(["true"])).then(() => console.log("connected"));`;
  const input = JSON.stringify([connection, connection.systemSsh?.()]);
  const operator = spawn(process.execPath, ["--require", "tsx/cjs", "-e", program, input]);
  await once(operator.stdout, "data");
  const pid = readFileSync(path("proxy.pid"), "utf8").trim();
  const session = execFileSync("ps", ["-o", "sid=", "-p", pid], { encoding: "utf8" }).trim();
  const listLiving = () => spawnSync("pgrep", ["-s", session, "-r", "R,S,D"]).stdout.toString();
  expect(listLiving()).not.toBe("");
  operator.kill("SIGKILL");
  await waitUntil("the end of ssh", () => listLiving() === "");
});
