/** How the real `ssh` and `ssh-keygen` resolve a configuration and known_hosts. The tests connect to no host. */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import os, { tmpdir } from "node:os";
import { join } from "node:path";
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

describe("a host is resolved as ssh resolves it", () => {
  const resolveWith = (lines: readonly string[], defaultUser?: string) => {
    writeFileSync(config, `${lines.join("\n")}\n`);
    return createSshConfigLookup(config)({ host: "zk1", defaultUser });
  };
  const localUser = os.userInfo().username;

  test.each(["ops", localUser])("with the user %s, whom only the second pass names", (user) => {
    const byAddress = [
      "Host 192.0.2.*",
      `User ${user}`,
      "IdentityFile /keys/%r",
      "Host zk1",
      "HostName 192.0.2.1",
    ];
    for (const trigger of ["CanonicalizeHostname yes", "Match final all"])
      expect(resolveWith([...byAddress, trigger])).toMatchObject({ user, keyFiles: [`/keys/${user}`] });
  });

  test("without a second pass that ssh would not make", () => {
    const entry = resolveWith(["Host zk1", "HostName 192.0.2.1", "Host 192.0.2.*", "User ops", "Port 2222"]);
    expect(entry).toMatchObject({ user: undefined, port: 22 });
  });

  test.each(["Match user", "Match final user"])("with `%s` for the user who will log in", (match) => {
    const lines = [`${match} ${localUser}`, "Port 1", `${match} deploy`, "Port 2"];
    expect(resolveWith(lines, "deploy")).toMatchObject({ user: undefined, port: 2 });
    expect(resolveWith(lines, localUser)).toMatchObject({ user: undefined, port: 1 });
  });

  test("with the tokens in a jump host and an agent", () => {
    expect(resolveWith(["ProxyJump %r@bastion-%h", "IdentityAgent /run/%r.sock"])).toMatchObject({
      jumps: ["root@bastion-zk1"],
      agent: "/run/root.sock",
    });
    expect(resolveWith(["IdentityAgent $HOME"])?.agent).toBe(process.env["HOME"]);
  });

  test.each(["BindAddress 192.0.2.9", "IdentityAgent none", "IdentityFile /keys/%C"])(
    "and left to ssh with %s, which the built-in client cannot follow",
    (line) => expect(resolveWith([line])?.needsOpenSshLogin).toBe(true),
  );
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

test("reports an invalid or missing configuration", () => {
  writeFileSync(config, "Hots zk1\n");
  expect(() => createSshConfigLookup(config)({ host: "zk1" })).toThrow(
    /cannot read its own configuration: .*hots/is,
  );
  expect(() => createSshConfigLookup(join(directory, "none-such"))).toThrow(
    /ssh.configFile: found no file .*none-such/,
  );
});

test("refuses to go on if known_hosts cannot be searched, which would hide its revocations", () => {
  writeFileSync(known, `@revoked * ${generateKey("revoked")}\n`);
  const program = `require("./core/configuration/known-hosts").lookUpKnownHost({ host: "zk1" }, [${JSON.stringify(known)}])`;
  const env = { ...process.env, PATH: directory };
  const { stderr } = spawnSync(process.execPath, ["--import", "tsx", "-e", program], {
    env,
    encoding: "utf8",
  });
  expect(stderr).toContain("[known-hosts-unreadable]");
});
