/**
 * Many logins through a real jump host of OpenSSH 9.8 or newer, which bans an address after a few refusals (`PerSourcePenalties`).
 * Each test has a new jump host with the default penalties, and logs in from a new process, as a command does.
 */
import { execFile, execFileSync, spawn, type ChildProcess } from "node:child_process";
import { copyFileSync, existsSync, rmSync, writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { ensureCondaPackage } from "../e2e/harness/conda-packages";
import { pollUntil } from "../lab/wait";
import { allocatePort } from "./free-port";
import { generateKeyPair, readPublicKey, startSshd, type Sshd } from "./sshd";

/** One sshd answers at all these addresses, each of which is a server of its own for the client. */
const ADDRESSES = Array.from({ length: 12 }, (_, index) => `127.0.0.${index + 2}`);

let openSshHome: string;
let hosts: Sshd;
let hostsPort: number;
let jump: Sshd;
let agent: ChildProcess;
const path = (name: string) => `${hosts.directory}/${name}`;

beforeAll(async () => {
  openSshHome = await ensureCondaPackage("openssh");
  hostsPort = await allocatePort();
  hosts = await startSshd([
    "MaxStartups 100",
    ...ADDRESSES.map((address) => `ListenAddress ${address}:${hostsPort}`),
  ]);
  for (const name of ["authority", "signed", "expired", "plain", "stranger"]) generateKeyPair(path(name));
  const sign = ["-qs", path("authority"), "-I", "test", "-n", "root"];
  execFileSync("ssh-keygen", [...sign, path("signed.pub")]);
  execFileSync("ssh-keygen", [...sign, "-V", "-2d:-1d", path("expired.pub")]);
  agent = spawn("ssh-agent", ["-D", "-a", path("agent")], { stdio: "ignore" });
  await pollUntil("the agent", async () => (existsSync(path("agent")) ? undefined : "not yet"), 20_000);
  execFileSync("ssh-add", ["-q", path("signed")], { env: { ...process.env, SSH_AUTH_SOCK: path("agent") } });
}, 600_000);

afterAll(async () => {
  agent.kill();
  await hosts.stop();
});

beforeEach(async () => {
  jump = await startSshd(
    [`TrustedUserCAKeys ${path("authority.pub")}`, "KbdInteractiveAuthentication no", "LogLevel VERBOSE"],
    "",
    {
      program: `${openSshHome}/bin/sshd`,
    },
  );
  copyFileSync(path("plain.pub"), `${jump.directory}/user.pub`);
  rmSync(path("known"), { force: true });
});
afterEach(() => jump.stop());

const LOG_IN_TO_ALL = `
  const { ConnectionResolver } = require("./core/configuration/connections");
  const { createSshConfigLookup } = require("./core/configuration/openssh");
  const { openHost } = require("./core/host/ssh");
  const [config, ...addresses] = process.argv.slice(1);
  const resolver = new ConnectionResolver(createSshConfigLookup(config), {});
  const connections = addresses.map((host) => resolver.complete(host, { host }).connection);
  Promise.all(connections.map(async (connection) => {
    const host = await openHost(connection.host, { connection });
    return host.run(["true"]).then(() => "ok", (error) => error.host + " " + error.code).finally(() => host.close());
  })).then((outcomes) => console.log(JSON.stringify(outcomes)));`;

interface Site {
  /** The lines of ssh_config for the jump host. */
  readonly login: readonly string[];
  readonly route?: string;
  readonly jumpHostKey?: string;
  readonly hostsKnownBy?: "key" | "authority";
}

describe.each(["the system's ssh", "the new ssh"])("with %s", (client) => {
  const buildEnv = () => ({
    ...process.env,
    SSH_AUTH_SOCK: undefined,
    PATH: client === "the new ssh" ? `${openSshHome}/bin:${process.env["PATH"]}` : process.env["PATH"],
  });

  /** @returns for each host, `ok` or the name and the code in its error */
  async function logInToAll({
    login,
    route = "ProxyJump jump",
    jumpHostKey,
    hostsKnownBy,
  }: Site): Promise<unknown> {
    const hostsLine =
      hostsKnownBy === "authority"
        ? `@cert-authority hosts ${readPublicKey(path("authority.pub"))}`
        : `hosts ${hosts.connection.hostKey}`;
    writeFileSync(path("known"), `jump ${jumpHostKey ?? jump.connection.hostKey}\n${hostsLine}\n`);
    const config = [
      ["Host jump", "HostName 127.0.0.1", `Port ${jump.port}`, "HostKeyAlias jump", ...login],
      [
        "Host 127.0.0.* !127.0.0.1",
        `Port ${hostsPort}`,
        "HostKeyAlias hosts",
        `IdentityFile ${path("user")}`,
        route,
      ],
      ["Host *", "User root", "BatchMode yes", `UserKnownHostsFile ${path("known")}`],
    ];
    writeFileSync(path("ssh-config"), `${config.flat().join("\n")}\n`);
    const args = ["--require", "tsx/cjs", "-e", LOG_IN_TO_ALL, path("ssh-config"), ...ADDRESSES];
    return JSON.parse((await promisify(execFile)(process.execPath, args, { env: buildEnv() })).stdout);
  }

  /** Logs in as the operator would, which a ban prevents, and counts the earlier connections that have ended without a login. */
  async function countPenalizedConnections(): Promise<number> {
    writeFileSync(path("known"), `jump ${jump.connection.hostKey}\n`);
    const args = ["-F", path("ssh-config"), "-i", path("plain"), "jump", "true"];
    await promisify(execFile)("ssh", args, { env: buildEnv() });
    expect(jump.readLog()).not.toMatch(/activating .* penalty/);
    const countLines = (pattern: RegExp) => jump.readLog().match(pattern)?.length ?? 0;
    return countLines(/^Connection from /gm) - countLines(/^Accepted publickey /gm);
  }

  const allOk = ADDRESSES.map(() => "ok");
  const failAllWith = (code: string) => ADDRESSES.map((address) => `${address} ${code}`);

  test("a certificate in the agent is never refused", async () => {
    expect(await logInToAll({ login: [`IdentityAgent ${path("agent")}`] })).toEqual(allOk);
    expect(await countPenalizedConnections()).toBe(0);
  });

  test("if the built-in client is refused once, all hosts use ssh", async () => {
    const login = [`IdentityFile ${path("stranger")}`, `IdentityFile ${path("plain")}`];
    expect(await logInToAll({ login })).toEqual(allOk);
    expect(await countPenalizedConnections()).toBe(1);
  });

  test("a wrong key is tried once by each client", async () => {
    const outcomes = await logInToAll({ login: [`IdentityFile ${path("stranger")}`] });
    expect(outcomes).toEqual(failAllWith("ssh-login-refused"));
    expect(await countPenalizedConnections()).toBe(2);
  });

  test("an expired certificate is tried once through a ProxyCommand", async () => {
    const route = `ProxyCommand ssh -F ${path("ssh-config")} -W %h:%p jump`;
    const outcomes = await logInToAll({ login: [`IdentityFile ${path("expired")}`], route });
    expect(outcomes).toEqual(failAllWith("ssh-login-refused"));
    expect(await countPenalizedConnections()).toBe(1);
  });

  test("the probes of host keys share a refusal too", async () => {
    const outcomes = await logInToAll({
      login: [`IdentityFile ${path("expired")}`],
      hostsKnownBy: "authority",
    });
    expect(outcomes).toEqual(failAllWith("ssh-login-refused"));
    expect(await countPenalizedConnections()).toBe(2);
  });

  test("a jump host with another key is dialled once", async () => {
    const jumpHostKey = readPublicKey(path("stranger.pub"));
    const outcomes = await logInToAll({ login: [`IdentityFile ${path("plain")}`], jumpHostKey });
    expect(outcomes).toEqual(failAllWith("host-key-mismatch"));
    expect(await countPenalizedConnections()).toBe(1);
  });
});
