/**
 * Migrates and rolls back as an operator behind an access proxy: with a user certificate, through a ProxyCommand, to SSH
 * names that resolve nowhere, and with a password for sudo. Each test continues from the previous test's state.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PLAIN_USER } from "../../lab/disk";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const PASSWORD = "correct horse battery";

const stage = useStage({ scenario: "zookeeper", znodes: 50 });
const getKnownHostsPath = () => join(stage.pulumi.folder, "operator/.ssh/known_hosts");

beforeAll(async () => {
  const home = join(stage.pulumi.folder, "operator");
  mkdirSync(join(home, ".ssh"), { recursive: true });
  const [authority, key] = [join(home, "authority"), join(home, "key")];
  for (const file of [authority, key]) execFileSync("ssh-keygen", ["-qN", "", "-t", "ed25519", "-f", file]);
  execFileSync("ssh-keygen", ["-qs", authority, "-I", "test", "-n", PLAIN_USER, `${key}.pub`]);
  const prepareHost = `
    echo "cert-authority $1" > ~${PLAIN_USER}/.ssh/authorized_keys
    echo '${PLAIN_USER} ALL=(root) /usr/bin/sh, /bin/sh' > /etc/sudoers.d/${PLAIN_USER}
    echo '${PLAIN_USER}:${PASSWORD}' | chpasswd -c SHA512`;
  for (const { name } of [...stage.old, ...stage.new])
    await stage.lab
      .host(name)
      .exec(["sh", "-ec", prepareHost, "sh", readFileSync(`${authority}.pub`, "utf8")]);
  const gateway = Object.values(stage.lab.inventory.hosts)[0]!;
  const trustsAnyKey = "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null";
  writeFileSync(
    join(home, ".ssh/config"),
    `HostName node-%h.invalid
User ${PLAIN_USER}
IdentityFile ${key}
UserKnownHostsFile ${getKnownHostsPath()}
ProxyCommand ssh -F none -i ${gateway.keyPath} ${trustsAnyKey} -W %n:%p root@${gateway.address}
`,
  );
  Object.assign(stage.pulumi.env, { HOME: home });
});

test("init stores the password, and writes the service addresses and the source's quorum ports", async () => {
  stage.pulumi.configure({ reports: undefined });
  const options = buildInitOptions(stage.lab.inventory);
  options.splice(options.indexOf("--ssh-key"), 2);
  const runInit = () => stage.runCli("init", ...options, "--accept-host-keys");
  expect((await runInit()).stderr).toContain("[init-sudo-password-missing]");

  Object.assign(stage.pulumi.env, { PULUMI_ZOOKEEPER_SUDO_PASSWORD: PASSWORD });
  expect((await runInit()).stderr).toContain("[init-member-unverified]");

  const keys = await stage.runCli("host-keys", ...stage.old.map(({ address }) => address));
  writeFileSync(getKnownHostsPath(), keys.stdout);
  expect(await runInit()).toMatchObject({ code: 0, stdout: expect.stringContaining("Next: pulumi preview") });
  const written = readFileSync(STACK_CONFIG, "utf8");
  for (const { address } of [...stage.old, ...stage.new]) expect(written).toContain(`address: ${address}`);
  expect(written).toMatch(/peerPort: 2888\s+electionPort: 3888/);
  expect(written).not.toContain(PASSWORD);
});

test("pulumi up loses no write, and the state has neither the ProxyCommand nor the password", async () => {
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));
  await stage.startLoad({ inserts: 0 });
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectNoWritesLost("new");
  expect(await stage.runCli("status")).toMatchObject({ code: 0 });
  expect(await stage.pulumi.export()).not.toMatch(new RegExp(`ProxyCommand|systemSsh|${PASSWORD}`));
});

test("pulumi destroy rolls back with every write", async () => {
  expectSuccess(await stage.pulumi.destroy());
  await stage.expectNoWritesLost("old");
});
