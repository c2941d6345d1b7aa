/** How the real `ssh` and `ssh-keygen` resolve a configuration and known_hosts. The tests connect to no host. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import os, { tmpdir } from "node:os";
import { join } from "node:path";
import { ConnectionResolver } from "../../core/configuration/connections";
import { lookUpKnownHost } from "../../core/configuration/known-hosts";
import { createSshConfigLookup } from "../../core/configuration/openssh";
import { generateKeyPair, readPublicKey } from "./sshd";

const directory = mkdtempSync(join(tmpdir(), "openssh-"));
const [config, known] = [join(directory, "config"), join(directory, "known_hosts")];
afterAll(() => rmSync(directory, { recursive: true }));

const generateKey = (name: string) => {
  generateKeyPair(join(directory, name));
  return readPublicKey(join(directory, `${name}.pub`));
};

test("resolves an entry's jump hosts, keys and agent", () => {
  writeFileSync(
    config,
    `Host zk*
  HostName %h.example.com
  Port 2222
  ProxyJump ops@first:2200,second
  IdentityFile %d/.ssh/prod-%r
Host old
  User root
  ProxyCommand ssh -q -W %h:%p bastion
  IdentityAgent /run/agent.sock
Host older
  ProxyCommand corkscrew proxy 8080 %h %p
Host *
  UserKnownHostsFile ${known}
  GlobalKnownHostsFile none
`,
  );
  const resolveHost = createSshConfigLookup(config);
  expect(resolveHost({ host: "zk1", user: "ops" })).toMatchObject({
    host: "zk1.example.com",
    port: 2222,
    user: "ops",
    keyFiles: ["~/.ssh/prod-ops"],
    jumps: ["ops@first:2200", "second"],
  });
  expect(resolveHost({ host: "old" })).toMatchObject({
    user: "root",
    agent: "/run/agent.sock",
    jumps: ["bastion"],
  });
  expect(resolveHost({ host: "older" })?.hasProxyCommand).toBe(true);
  // If the configuration names no user, `user` stays undefined instead of defaulting to the local login name.
  expect(resolveHost({ host: "other" })).toMatchObject({
    host: "other",
    port: 22,
    user: undefined,
    jumps: [],
  });
  expect(createSshConfigLookup("none")({ host: "zk1" })).toMatchObject({ host: "zk1", port: 22, jumps: [] });
});

test("reads known_hosts from $HOME, even if that is not the account's home", () => {
  const key = generateKey("in-home");
  mkdirSync(join(directory, ".ssh"));
  writeFileSync(join(directory, ".ssh/known_hosts"), `zk1.example.com ${key}\n`);
  const homedir = jest.spyOn(os, "homedir").mockReturnValue(directory);
  const entry = createSshConfigLookup("none")({ host: "zk1.example.com" });
  homedir.mockRestore();
  expect(entry?.hostKey).toBe(key);
});

test("finds a host's key, hashed or plain and with or without a port, but never a revoked key", () => {
  const [right, other, revoked, authority] = ["right", "other", "revoked", "authority"].map(generateKey);
  writeFileSync(
    known,
    [
      `10.0.0.1,zk1 ${right} a comment`,
      `[10.0.0.1]:2222 ${other}`,
      `10.0.0.2 ${revoked}`,
      `@revoked * ${revoked}`,
      `@cert-authority 10.0.0.3 ${authority}`,
      "",
    ].join("\n"),
  );
  execFileSync("ssh-keygen", ["-H", "-f", known], { stdio: "ignore" });
  const resolveHost = createSshConfigLookup(config);
  expect(resolveHost({ host: "10.0.0.1" })?.hostKey).toBe(right);
  expect(resolveHost({ host: "10.0.0.1", port: 2222 })?.hostKey).toBe(other);
  expect(resolveHost({ host: "10.0.0.1", port: 2200 })?.hostKey).toBe(right);
  expect(resolveHost({ host: "10.0.0.2" })?.hostKey).toBeUndefined();
  expect(resolveHost({ host: "10.0.0.3" })).toMatchObject({ hostKey: undefined, hasHostAuthority: true });

  const resolver = new ConnectionResolver(resolveHost, {});
  const trusted = resolver.complete("trusted", { host: "10.0.0.1" });
  const pinned = resolver.complete("pinned", { host: "10.0.0.2", hostKey: `${revoked} a comment` });
  expect([...trusted.problems, ...pinned.problems]).toMatchObject([
    { code: "host-key-revoked", where: "pinned" },
  ]);
});

test("reports an invalid or missing configuration", () => {
  writeFileSync(config, "Hots zk1\n");
  expect(() => createSshConfigLookup(config)({ host: "zk1" })).toThrow(
    /cannot read its own configuration: .*hots/is,
  );
  expect(() => createSshConfigLookup(join(directory, "none-such"))).toThrow(
    /ssh.configFile: found no file .*none-such/,
  );
});

describe("known_hosts, as people align it by hand", () => {
  const key = generateKey("aligned");
  const [type, blob] = key.split(" ");

  test.each([
    ["a tab", `zk1\t${key}`, key],
    ["two spaces", `zk1  ${type}  ${blob}  a comment`, key],
    ["an indentation", `  zk1 ${key}`, key],
    ["CRLF", `zk1 ${key}\r`, key],
    ["a revocation with two spaces", `@revoked  *  ${type}\t${blob}\nzk1 ${key}`, undefined],
  ])("with %s", (_form, lines, expected) => {
    writeFileSync(known, `${lines}\n`);
    expect(lookUpKnownHost({ host: "zk1", port: 22 }, [known]).hostKey).toBe(expected);
  });
});

describe("RevokedHostKeys", () => {
  const [stolen, sound] = [generateKey("stolen"), generateKey("sound")];
  const list = join(directory, "stolen.pub");
  const krl = join(directory, "stolen.krl");
  execFileSync("ssh-keygen", ["-qk", "-f", krl, list]);

  function listCodes(file: string, written: object): string[] {
    writeFileSync(config, `RevokedHostKeys ${file}\nUserKnownHostsFile ${known}\n`);
    writeFileSync(known, `zk1 ${stolen}\n`);
    const resolver = new ConnectionResolver(createSshConfigLookup(config), {});
    return resolver.complete("zk1", { host: "zk1", ...written }).problems.map(({ code }) => code);
  }

  test.each([
    ["a list of keys", list],
    ["a KRL", krl],
  ])("as %s refuses a known or a pinned key, whichever client would connect", (_form, file) => {
    expect(listCodes(file, {})).toEqual(["host-key-revoked"]);
    expect(listCodes(file, { hostKey: `${stolen} a comment`, password: "secret" })).toEqual([
      "host-key-revoked",
    ]);
    expect(listCodes(file, { hostKey: sound })).toEqual([]);
  });

  test("that cannot be read refuses every key, as ssh does", () => {
    expect(listCodes(join(directory, "missing"), { hostKey: sound })).toEqual(["host-key-revoked"]);
  });
});
