/**
 * What `stacks/prepare-hosts` asks of `@pulumi/command`. Pulumi's mocks replace the engine and the plugin. The script runs
 * in a real shell, but its package managers and its Java are fakes.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as pulumi from "@pulumi/pulumi";
import { utils } from "ssh2";
import type { Connection, HostArgs } from "../../../core/host/contract";
import { installJava } from "../../../stacks/install-java";

const hostKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIxk3uZ3H3J0eYk5oIhsfq0V2m7q5nE7Y1m4CFCvXcYa";
const plain = { host: "192.0.2.21", hostKey, password: "s3cret" };

interface Inputs {
  /** A secret, as Pulumi sends it: a mark, and the value. */
  readonly connection: { readonly value: Record<string, unknown> };
  readonly create: string;
  readonly stdin: string;
}

let inputs: Inputs;
let folder: string;

beforeAll(() =>
  pulumi.runtime.setMocks({
    newResource(args) {
      inputs = args.inputs as Inputs;
      return { id: args.name, state: { stdout: "Welcome! java=17.0.15" } };
    },
    call: () => ({}),
  }),
);
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "install-java-"));
  jest.replaceProperty(process, "env", { ...process.env, SSH_AUTH_SOCK: "/run/agent" });
});
afterEach(() => {
  jest.restoreAllMocks();
  rmSync(folder, { recursive: true });
});

async function requested(host: HostArgs): Promise<Inputs> {
  const version = await new Promise((done) => void installJava({ zk1: host })["zk1"]?.apply(done));
  expect(version).toBe("17.0.15");
  return inputs;
}

const connectionOf = async (connection: Connection) => (await requested({ connection })).connection.value;

describe("the connection", () => {
  test("has the host keys of the host and its jump host, and is a secret", async () => {
    const proxy = { ...plain, host: "bastion.example.com", port: 2222 };
    const { connection, ...others } = await requested({
      connection: { ...plain, user: "ops", proxy },
      sudo: true,
    });
    expect(pulumi.runtime.isRpcSecret(connection)).toBe(true);
    expect(connection.value).toMatchObject({ ...plain, user: "ops", proxy });
    expect(others.create).toBe("LANGUAGE=en exec sudo -n -- 'sh' '-s'");
    expect(others).not.toHaveProperty("delete");
    expect(JSON.stringify(others)).not.toContain("s3cret");
  });

  test.each<[string, Connection]>([
    ["connection.hostKey: found nothing", { ...plain, hostKey: undefined }],
    ["proxy.hostKey: found nothing", { ...plain, proxy: { ...plain, hostKey: undefined } }],
    ["a jump host behind another one", { ...plain, proxy: { ...plain, proxy: plain } }],
  ])("is refused: %s", (message, connection) => {
    expect(() => installJava({ zk1: { connection } })).toThrow(message);
  });

  test("has no host key only if the user has said so", async () => {
    expect(await connectionOf({ ...plain, insecureIgnoreHostKey: true })).not.toHaveProperty("hostKey");
  });

  test("has the text of a key file, and a passphrase only if the key has one", async () => {
    const privateKeyFile = join(folder, "key");
    const given = { host: plain.host, hostKey, privateKeyFile, privateKeyPassword: "phrase" };
    const open = utils.generateKeyPairSync("ecdsa", { bits: 256 }).private;
    writeFileSync(privateKeyFile, open);
    expect(await connectionOf(given)).toMatchObject({ privateKey: open });
    expect(await connectionOf(given)).not.toHaveProperty("privateKeyPassword");

    const lock = { passphrase: "phrase", cipher: "aes256-ctr", rounds: 1 };
    const locked = utils.generateKeyPairSync("ecdsa", { bits: 256, ...lock }).private;
    writeFileSync(privateKeyFile, locked);
    expect(await connectionOf(given)).toMatchObject({ privateKey: locked, privateKeyPassword: "phrase" });
    // Without the passphrase, the agent must have the key.
    expect(await connectionOf({ ...given, privateKeyPassword: undefined })).not.toHaveProperty("privateKey");
  });

  test("names an agent's socket only if it is not that of the login", async () => {
    const by = (agentSocketPath: string) => connectionOf({ host: plain.host, hostKey, agentSocketPath });
    expect(await by("/run/other")).toMatchObject({ agentSocketPath: "/run/other" });
    expect(await by("SSH_AUTH_SOCK")).not.toHaveProperty("agentSocketPath");
  });
});

describe("the script", () => {
  const fake = (name: string, text: string) =>
    writeFileSync(join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  const javaOf = (version: string) => `echo 'openjdk version "${version}" 2025-04-15' >&2`;

  /** The fake offers one package and, like a real package manager, consumes its standard input. */
  function fakeManager(name: string, offered: string, installs = 'ln -s new-java "$PATH/java"') {
    fake("new-java", javaOf("11.0.27"));
    fake("apt-cache", `[ "$2" = ${offered} ] && echo "  Candidate: 11.0.27" || echo "  Candidate: (none)"`);
    fake(
      name,
      `while read -r _; do :; done
      for last; do :; done
      case $* in
        *" list "*) [ "$last" = ${offered} ] ;;
        *" install "*) echo "$last" >> "$PATH/installed"; ${installs} ;;
      esac`,
    );
  }

  beforeEach(() => {
    for (const tool of ["sh", "sed", "grep", "ln"]) symlinkSync(`/bin/${tool}`, join(folder, tool));
    fake("id", "echo 0");
    writeFileSync(join(folder, "installed"), "");
  });

  async function run() {
    const { create, stdin } = await requested({ connection: plain });
    const options = { input: stdin, env: { PATH: folder }, encoding: "utf8" } as const;
    const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", create], options);
    return { status, stdout, stderr, installed: readFileSync(join(folder, "installed"), "utf8") };
  }

  test.each([
    ["apt-get", "openjdk-11-jre-headless"],
    ["dnf", "java-11-openjdk-headless"],
    ["yum", "java-1.8.0-openjdk-headless"],
  ])("installs what %s offers, and only once", async (manager, offered) => {
    fakeManager(manager, offered);
    const done = { status: 0, stdout: "java=11.0.27\n", stderr: "", installed: `${offered}\n` };
    expect(await run()).toEqual(done);
    expect(await run()).toEqual(done);
  });

  test("leaves Java 8 as it is", async () => {
    fakeManager("apt-get", "openjdk-17-jre-headless");
    fake("java", javaOf("1.8.0_352"));
    expect(await run()).toMatchObject({ status: 0, stdout: "java=1.8.0_352\n", installed: "" });
  });

  test.each<[string, () => void]>([
    ["Java 1.7.0_80", () => fake("java", javaOf("1.7.0_80"))],
    ["a java that does not start", () => fake("java", "exit 1")],
    ["a login that is not root", () => fake("id", "echo 1000")],
    ["no apt-get, dnf or yum", () => undefined],
    ["no OpenJDK 17, 11 or 8 in the sources of apt", () => fakeManager("apt-get", "other")],
    ["no OpenJDK 17, 11 or 8 in the repositories of dnf", () => fakeManager("dnf", "other")],
    ["that apt-get cannot install", () => fakeManager("apt-get", "openjdk-17-jre-headless", "exit 100")],
    ["that yum cannot install", () => fakeManager("yum", "java-17-openjdk-headless", "exit 1")],
  ])("fails if it finds %s", async (found, prepare) => {
    prepare();
    expect(await run()).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringContaining(`found ${found}`),
    });
  });
});
