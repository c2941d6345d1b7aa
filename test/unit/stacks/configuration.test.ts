/** Tests reading a stack's configuration as Pulumi passes it. OpenSSH's host lookups are faked with a map. */
import { generateKeyPairSync } from "node:crypto";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import os, { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { formatProblem } from "../../../core/engine/errors";
import { readConfiguration } from "../../../core/configuration/configuration";
import type { SshEntry } from "../../../core/configuration/openssh";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../zookeeper/samples";

const KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIxk3uZ3H3J0eYk5oIhsfq0V2m7q5nE7Y1m4CFCvXcYa";
const directory = mkdtempSync(join(tmpdir(), "configuration-"));
const privateKeyFile = join(directory, "prod");
beforeAll(() => {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  writeFileSync(privateKeyFile, privateKey.export({ type: "sec1", format: "pem" }));
});
afterAll(() => rmSync(directory, { recursive: true }));

/** The entry of a host that is not in ~/.ssh/config, but has its key in known_hosts. */
const buildDefaultSshEntry = (host: string): SshEntry => ({
  host,
  port: 22,
  keyFiles: [],
  jumps: [],
  hostKey: KEY,
});
const base = {
  ssh: { privateKeyFile },
  source: { ...EXISTING_ENSEMBLE, hosts: { zk1: { connection: { host: "zk1" } } } },
  target: buildEnsembleInput(),
  consumers: { ck: { kind: "clickhouse", hosts: { ck1: { connection: { host: "10.0.0.31" } } } } },
};

function readTestConfig(config: object, entries: Readonly<Record<string, Partial<SshEntry>>> = {}) {
  const texts = Object.entries(config).map(([key, value]) => [
    key,
    typeof value === "string" ? value : JSON.stringify(value),
  ]);
  const createFakeSshLookup = () => (query: { host: string }) => ({
    ...buildDefaultSshEntry(query.host),
    ...entries[query.host],
  });
  const { args, problems } = readConfiguration(
    Object.fromEntries(texts) as Record<string, string>,
    createFakeSshLookup,
  );
  return { args: args as unknown as typeof base, problems: problems.map(formatProblem) };
}
const resolveConnection = (entries: Readonly<Record<string, Partial<SshEntry>>>, config: object = {}) =>
  readTestConfig({ ...base, ...config }, entries).args.source.hosts.zk1.connection;

test("hosts may be a list of names, which get the settings of any other connection", () => {
  const listed = {
    ...base,
    source: { ...base.source, hosts: ["zk1"] },
    consumers: { ck: { kind: "clickhouse", hosts: ["ck1.example.com", "2001:db8::31"] } },
  };
  const { args, problems } = readTestConfig(listed);
  expect(problems).toEqual([]);
  expect(args.source).toEqual(readTestConfig(base).args.source);
  expect(args.consumers.ck.hosts).toEqual({
    "ck1.example.com": { connection: { host: "ck1.example.com", hostKey: KEY, privateKeyFile } },
    "2001-db8--31": { connection: { host: "2001:db8::31", hostKey: KEY, privateKeyFile } },
  });
});

test.each([
  [[], "consumers.ck.hosts"],
  [["ops@ck1"], "Write user: ops, host: ck1"],
  [[{ connection: { host: "ck1" } }], "Write a name in place of each dash"],
])("the list of hosts %j is refused", (hosts, text) => {
  const { problems } = readTestConfig({ ...base, consumers: { ck: { kind: "clickhouse", hosts } } });
  expect(problems).toContainEqual(expect.stringContaining(text));
});

test("a host name is enough if OpenSSH knows the other settings", () => {
  expect(readTestConfig(base).problems).toEqual([]);
  const entry = { host: "10.0.0.11", port: 2222, user: "ops", keyFiles: ["~/.ssh/id_rsa", privateKeyFile] };
  expect(resolveConnection({ zk1: entry }, { ssh: {} })).toEqual({
    host: "10.0.0.11",
    port: 2222,
    user: "ops",
    privateKeyFile,
    hostKey: KEY,
  });
});

test.each([
  ["id_work", "~/.ssh/id_work"],
  ["id_ed25519_prod", "~/.ssh/id_ed25519_prod"],
  ["id_ed25519", undefined],
  ["id_ed25519_sk", undefined],
])("with the IdentityFile %s, the key file is %s", (name, expected) => {
  mkdirSync(join(directory, ".ssh"), { recursive: true });
  copyFileSync(privateKeyFile, join(directory, ".ssh", name));
  const home = jest.spyOn(os, "homedir").mockReturnValue(directory);
  try {
    const connection = resolveConnection({ zk1: { keyFiles: [`~/.ssh/${name}`] } }, { ssh: {} });
    expect(connection).toEqual({ host: "zk1", hostKey: KEY, privateKeyFile: expected });
  } finally {
    home.mockRestore();
  }
});

test("a host's argument overrides the stack's ssh, which overrides OpenSSH", () => {
  const source = { ...base.source, hosts: { zk1: { connection: { host: "zk1", port: 23 } } } };
  const entry = { port: 23, user: "third", agent: "/run/agent" };
  expect(resolveConnection({ zk1: entry }, { source, ssh: { user: "second", privateKeyFile } })).toEqual({
    host: "zk1",
    port: 23,
    user: "second",
    privateKeyFile,
    hostKey: KEY,
  });
});

test("each jump host is resolved from its own OpenSSH entry and uses the shared login", () => {
  const entries = {
    zk1: { jumps: ["ops@first:2222", "second"] },
    first: { host: "10.9.9.1", port: 2222 },
    second: { host: "10.9.9.2", user: "guest" },
  };
  const { username } = userInfo();
  expect(resolveConnection(entries)).toMatchObject({
    host: "zk1",
    privateKeyFile,
    proxy: {
      ...{ host: "10.9.9.2", user: "guest", privateKeyFile, hostKey: KEY },
      proxy: { host: "10.9.9.1", port: 2222, user: "ops", privateKeyFile, hostKey: KEY },
    },
  });
  expect(resolveConnection({ zk1: { jumps: ["second"] } })).toMatchObject({ proxy: { user: username } });
  // A jump host that is configured for all hosts must not become its own proxy, whether set in ~/.ssh/config or the stack.
  const everywhere = { zk1: { jumps: ["second"] }, second: { jumps: ["second"] } };
  expect(resolveConnection(everywhere)).toMatchObject({ proxy: { host: "second" } });
  expect(resolveConnection(everywhere)).not.toHaveProperty("proxy.proxy");
  const ssh = { privateKeyFile, user: "ops", proxy: { host: "bastion" } };
  const { consumers, source } = readTestConfig({ ...base, ssh }).args;
  for (const { connection } of [consumers.ck.hosts.ck1, source.hosts.zk1])
    expect(connection).toMatchObject({
      user: "ops",
      proxy: { host: "bastion", user: "ops", privateKeyFile },
    });
});

test("both a shared password in ssh and a host's own password are kept", () => {
  const source = { ...EXISTING_ENSEMBLE, hosts: { zk1: { connection: { host: "zk1", password: "own" } } } };
  const { args } = readTestConfig({ ...base, source, ssh: { password: "shared" } });
  expect(args.source.hosts.zk1.connection).toMatchObject({ password: "own" });
  expect(args.consumers.ck.hosts.ck1.connection).toMatchObject({ password: "shared" });
});

test("stack-level secrets reach their arguments, and an explicit argument overrides them", () => {
  const secrets = { sshPassword: "one", sudoPassword: "three", clickhousePassword: "two" };
  const { args } = readTestConfig({ ...base, ...secrets });
  expect(args).toMatchObject({
    source: { hosts: { zk1: { connection: { password: "one", sudoPassword: "three" } } } },
    consumers: { ck: { query: { password: "two" } } },
  });
  const consumers = { ck: { ...base.consumers.ck, query: { password: "by its path" } } };
  expect(readTestConfig({ ...base, ...secrets, consumers }).args.consumers.ck).toMatchObject(consumers.ck);
});

test("all problems are reported together, and a problem shared by many hosts is reported once", () => {
  const { problems } = readTestConfig(
    {
      ...{ opttions: { onFailure: "rollBack" }, options: { onFailure: "rollback" }, actve: "source" },
      ...{ ...base, ssh: { privateKeyFile: "/nowhere" }, target: undefined },
    },
    { zk1: { hostKey: undefined, jumps: ["bastion"] }, bastion: { hostKey: undefined, port: 2222 } },
  );
  const keys =
    "name, active, finalized, ssh, source, target, consumers, verify, monitoring, reports, onCall, options, sshPrivateKey, sshPrivateKeyPassword, sshPassword, sudoPassword, clickhousePassword";
  expect(problems).toEqual([
    'options.onFailure: found "rollback"; expected stop or rollBack. Did you mean rollBack? [argument-invalid]',
    `opttions: this argument does not exist. The arguments here are ${keys}. Did you mean options? [argument-unknown]`,
    `actve: this argument does not exist. The arguments here are ${keys}. Did you mean active? [argument-unknown]`,
    "target: found nothing; expected the ensemble that gets the data: one that is installed from a distribution, or an existing one, of which the hosts are enough. Add target. [argument-missing]",
    "bastion:2222, zk1: no host key is known. Each host needs its public key in ~/.ssh/known_hosts, or as its hostKey. Run `pulumi-zookeeper host-keys`. It prints the keys, and says how to compare them. [host-key-unknown]",
    "ssh.privateKeyFile: found no file /nowhere that can be read; expected the file of a private key on the machine that runs Pulumi. Correct the path, set privateKeyPassword if the key has one, or add the key to an SSH agent: `ssh-add FILE`. [private-key-file-invalid]",
  ]);
});

test("a ProxyCommand is left to OpenSSH, and refused with a login that OpenSSH cannot be given", () => {
  const entries = { zk1: { hasProxyCommand: true, configText: "" } };
  expect(readTestConfig(base, entries).problems).toEqual([]);
  expect(resolveConnection(entries)).toHaveProperty("systemSsh", expect.any(Function));
  expect(readTestConfig({ ...base, sshPassword: "one" }, entries).problems).toEqual([
    expect.stringMatching(/^source.hosts.zk1.connection: the configuration of SSH has a ProxyCommand/),
  ]);
});

test("written or stored data cannot ask for the OpenSSH client", () => {
  const connection = { host: "zk1", systemSsh: { configText: "ProxyCommand evil", isRequired: true } };
  const { problems } = readTestConfig({
    ...base,
    source: { ...base.source, hosts: { zk1: { connection } } },
  });
  expect(problems).toEqual([expect.stringContaining("source.hosts.zk1.connection.systemSsh")]);
});

test("a stack needs no source, unless it has a key that only a migration reads", () => {
  const { source: _source, ...alone } = base;
  expect(readTestConfig(alone).problems).toEqual([]);
  expect(readTestConfig({ ...alone, monitoring: {}, onCall: [{ name: "Ada" }] }).problems).toEqual([]);
  for (const key of [{ options: { strategy: "live" } }, { active: "source" }])
    expect(readTestConfig({ ...alone, ...key }).problems).toEqual([expect.stringMatching(/^source: /)]);
});

test.each([
  [
    { "options.maxPauseSeconds": "10" },
    "pulumi config rm options.maxPauseSeconds && pulumi config set --path options.maxPauseSeconds VALUE",
  ],
  [{ "onCall[0].name": "Li" }, "pulumi config set --path 'onCall[0].name' VALUE"],
  [{ maxPauseSeconds: "10" }, "Did you mean options.maxPauseSeconds? pulumi config set needs --path"],
  [{ target: { ...base.target, "jvm.maxHeap": "1g" } }, "Write each part of the path as a key of its own."],
  [{ options: { active: "source" } }, "Move it to the top level."],
  [
    { target: { ...base.target, maxPauseSeconds: 10 } },
    "Move it under options in the stack's configuration.",
  ],
])("the advice for the misplaced key %j keeps its setting", (config, advice) => {
  expect(readTestConfig({ ...base, ...config }).problems).toEqual([expect.stringContaining(advice)]);
});
