/**
 * Installs and migrates on hosts that resemble CentOS 7, with the Java 8 that `jvm.javaHome` names. The operator is behind
 * an access proxy: with a user certificate, through a ProxyCommand, to SSH names that resolve nowhere, and with a
 * password for sudo. Each test continues from the state that the previous test left.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { testForwarding } from "../../contract/forwarding-suite";
import { NFTABLES } from "../../contract/namespace-host";
import { ensurePackageGroup } from "../../lab/assets";
import { PLAIN_USER } from "../../lab/disk";
import { SessionWriter } from "../../lab/load/session-writer";
import { WHOLE_HOST_SYNCS } from "../../lab/old-host";
import { runOrThrow } from "../../lab/shell";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { ensureCondaPackage } from "../harness/conda-packages";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const PASSWORD = "correct horse battery";
const JAVA_8_HOME = "/opt/java-8";

/** Mounts Java 8 from the directory $1 on this machine, and removes the lab's JVM flags, which need the PATH's newer Java. */
const INSTALL_JAVA_8 = `mkdir ${JAVA_8_HOME}; mount --bind "$1" ${JAVA_8_HOME}
sed -i /JAVA_TOOL_OPTIONS/d /root/.bashrc`;

describe("on hosts like CentOS 7", () => {
  const stage = useStage({ scenario: "zookeeper", systemd: true, oldHosts: true, znodes: 50 });

  const listWholeHostSyncs = (hosts: readonly { name: string }[]) =>
    Promise.all(
      hosts.map(async ({ name }) => (await stage.lab.host(name).exec(["cat", WHOLE_HOST_SYNCS])).stdout),
    );

  const getKnownHostsPath = () => join(stage.pulumi.folder, "operator/.ssh/known_hosts");
  const runOnHost = (name: string, script: string, ...args: string[]) =>
    runOrThrow(stage.lab.host(name).buildNsenterCommand(["sh", "-ec", script, "sh", ...args]));

  beforeAll(async () => {
    const java8 = await ensureCondaPackage("java-8");
    for (const { name } of stage.new) await runOnHost(name, INSTALL_JAVA_8, java8);
  });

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
    expect(await runInit()).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("Next: pulumi preview"),
    });
    const written = readFileSync(STACK_CONFIG, "utf8");
    for (const { address } of [...stage.old, ...stage.new]) expect(written).toContain(`address: ${address}`);
    expect(written).toMatch(/peerPort: 2888\s+electionPort: 3888/);
    expect(written).not.toContain(PASSWORD);
  });

  test("a client that knows only the old addresses is forwarded with iptables, and listed", async () => {
    for (const setting of [
      ["reports", stage.pulumi.reports],
      ["target.jvm.javaHome", JAVA_8_HOME],
    ])
      expectSuccess(await stage.pulumi.run(["config", "set", "--path", "--plaintext", ...setting]));
    const writer = await SessionWriter.start(stage.lab.inventory.old);
    expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
    expect(await stage.runCli("status")).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/Forwarded +[\d.]+ through zk-old\d, session 0x/),
    });
    expect(await runOnHost("zk-old1", "pgrep -af 'forwarding-prox[y]'")).toContain("/python2.7 ");
    expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
  });

  test("the target runs on the Java of jvm.javaHome, although the PATH has another", async () => {
    for (const { name } of stage.new) {
      expect(await runOnHost(name, 'readlink -f "$(command -v java)"')).not.toContain(JAVA_8_HOME);
      expect(await runOnHost(name, 'readlink "/proc/$(pgrep -x java)/exe"')).toContain(`${JAVA_8_HOME}/`);
    }
  });

  test("the state has neither the ProxyCommand nor the password", async () => {
    expect(await stage.pulumi.export()).not.toMatch(new RegExp(`ProxyCommand|systemSsh|${PASSWORD}`));
  });

  test("only the installation has flushed a whole host", async () => {
    expect(await listWholeHostSyncs(stage.old)).toEqual(["", "", ""]);
    expect(await listWholeHostSyncs(stage.new)).toEqual(["sync \n", "sync \n", "sync \n"]);
  });
});

describe("forwarding with nftables 0.9.8", () =>
  testForwarding(async () => {
    const usr = join(await ensurePackageGroup("old-nftables"), "usr");
    return { ...NFTABLES, programs: { nft: join(usr, "sbin/nft") }, usr };
  }));
