/**
 * What `stacks/prepare-hosts` asks of `@pulumi/command`. Pulumi's mocks replace the engine and the plugin. The script runs
 * in a real shell, but its package managers and its Java are fakes.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as pulumi from "@pulumi/pulumi";
import { utils } from "ssh2";
import type { Connection, HostArgs } from "../../../core/host/contract";
import { installJava } from "../../../stacks/install-java";

const hostKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIxk3uZ3H3J0eYk5oIhsfq0V2m7q5nE7Y1m4CFCvXcYa";
const plain = { host: "192.0.2.21", hostKey, password: "s3cret" };

interface Inputs {
  /** The connection is a secret, so Pulumi sends it wrapped in an object with a marker and a `value`. */
  readonly connection: { readonly value: Record<string, unknown> };
  readonly create: string;
  readonly stdin: string;
}

let inputs: Inputs;
let directory: string;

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
  directory = mkdtempSync(join(tmpdir(), "install-java-"));
  jest.replaceProperty(process, "env", { ...process.env, SSH_AUTH_SOCK: "/run/agent" });
});
afterEach(() => {
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

async function captureCommandInputs(host: HostArgs): Promise<Inputs> {
  const version = await new Promise((done) => void installJava({ zk1: host })["zk1"]?.apply(done));
  expect(version).toBe("17.0.15");
  return inputs;
}

const captureConnection = async (connection: Connection) =>
  (await captureCommandInputs({ connection })).connection.value;

describe("the connection", () => {
  test("has the host keys of the host and its jump host, and is a secret", async () => {
    const proxy = { ...plain, host: "bastion.example.com", port: 2222 };
    const { connection, ...others } = await captureCommandInputs({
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
    expect(await captureConnection({ ...plain, insecureIgnoreHostKey: true })).not.toHaveProperty("hostKey");
  });

  test("has the text of a key file, and a passphrase only if the key has one", async () => {
    const privateKeyFile = join(directory, "key");
    const given = { host: plain.host, hostKey, privateKeyFile, privateKeyPassword: "phrase" };
    const open = utils.generateKeyPairSync("ecdsa", { bits: 256 }).private;
    writeFileSync(privateKeyFile, open);
    expect(await captureConnection(given)).toMatchObject({ privateKey: open });
    expect(await captureConnection(given)).not.toHaveProperty("privateKeyPassword");

    const lock = { passphrase: "phrase", cipher: "aes256-ctr", rounds: 1 };
    const locked = utils.generateKeyPairSync("ecdsa", { bits: 256, ...lock }).private;
    writeFileSync(privateKeyFile, locked);
    expect(await captureConnection(given)).toMatchObject({
      privateKey: locked,
      privateKeyPassword: "phrase",
    });
    // Without its passphrase the encrypted key is useless, so it is omitted and the SSH agent must supply the key.
    expect(await captureConnection({ ...given, privateKeyPassword: undefined })).not.toHaveProperty(
      "privateKey",
    );
  });

  test("names an agent's socket only if it is not that of the login", async () => {
    const captureConnectionWithAgent = (agentSocketPath: string) =>
      captureConnection({ host: plain.host, hostKey, agentSocketPath });
    expect(await captureConnectionWithAgent("/run/other")).toMatchObject({ agentSocketPath: "/run/other" });
    expect(await captureConnectionWithAgent("SSH_AUTH_SOCK")).not.toHaveProperty("agentSocketPath");
  });
});

describe("the script", () => {
  const writeFakeProgram = (name: string, text: string) =>
    writeFileSync(join(directory, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  const renderFakeJava = (version: string) => `echo 'openjdk version "${version}" 2025-04-15' >&2`;

  /** The fake offers one package and, like a real package manager, consumes its standard input. */
  function installFakePackageManager(
    name: string,
    offered: string,
    installs = 'ln -s new-java "$PATH/java"',
  ) {
    writeFakeProgram("new-java", renderFakeJava("11.0.27"));
    writeFakeProgram(
      "apt-cache",
      `[ "$2" = ${offered} ] && echo "  Candidate: 11.0.27" || echo "  Candidate: (none)"`,
    );
    writeFakeProgram(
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
    for (const tool of ["sh", "sed", "grep", "ln"])
      symlinkSync([`/bin/${tool}`, `/usr/bin/${tool}`].find(existsSync)!, join(directory, tool));
    writeFakeProgram("id", "echo 0");
    writeFileSync(join(directory, "installed"), "");
  });

  async function runInstallScript() {
    const { create, stdin } = await captureCommandInputs({ connection: plain });
    const options = { input: stdin, env: { PATH: directory }, encoding: "utf8" } as const;
    const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", create], options);
    return { status, stdout, stderr, installed: readFileSync(join(directory, "installed"), "utf8") };
  }

  test.each([
    ["apt-get", "openjdk-11-jre-headless"],
    ["dnf", "java-11-openjdk-headless"],
    ["yum", "java-1.8.0-openjdk-headless"],
  ])("installs what %s offers, and only once", async (manager, offered) => {
    installFakePackageManager(manager, offered);
    const done = { status: 0, stdout: "java=11.0.27\n", stderr: "", installed: `${offered}\n` };
    expect(await runInstallScript()).toEqual(done);
    expect(await runInstallScript()).toEqual(done);
  });

  test("leaves Java 8 as it is", async () => {
    installFakePackageManager("apt-get", "openjdk-17-jre-headless");
    writeFakeProgram("java", renderFakeJava("1.8.0_352"));
    expect(await runInstallScript()).toMatchObject({ status: 0, stdout: "java=1.8.0_352\n", installed: "" });
  });

  test.each<[string, () => void]>([
    ["Java 1.7.0_80", () => writeFakeProgram("java", renderFakeJava("1.7.0_80"))],
    ["a java that does not start", () => writeFakeProgram("java", "exit 1")],
    ["a login that is not root", () => writeFakeProgram("id", "echo 1000")],
    ["no apt-get, dnf or yum", () => undefined],
    ["no OpenJDK 17, 11 or 8 in the sources of apt", () => installFakePackageManager("apt-get", "other")],
    ["no OpenJDK 17, 11 or 8 in the repositories of dnf", () => installFakePackageManager("dnf", "other")],
    [
      "that apt-get cannot install",
      () => installFakePackageManager("apt-get", "openjdk-17-jre-headless", "exit 100"),
    ],
    ["that yum cannot install", () => installFakePackageManager("yum", "java-17-openjdk-headless", "exit 1")],
  ])("fails if it finds %s", async (found, prepare) => {
    prepare();
    expect(await runInstallScript()).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringContaining(`found ${found}`),
    });
  });
});
