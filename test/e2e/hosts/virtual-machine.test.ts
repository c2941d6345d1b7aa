/**
 * One new host is a virtual machine with its own kernel, real boots and SELinux enforcing. Each test continues from the state
 * that the previous test left, and fails if SELinux has denied anything that it did not deny before the installation.
 */
import { ZK_CLIENT_PORT, ZK_DATA_DIR } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const MACHINE = "zk-new1";
const SERVER_SCRIPT = "/srv/zookeeper/*/bin/zkServer.sh";
const SERVER_START_TIMEOUT_MS = 240_000;
/** The data disk is not mounted while this file exists. */
const DISK_HOLD_FILE = "/etc/hold-disk";

const stage = useStage({ scenario: "zookeeper", machine: MACHINE, znodes: 50 });

let systemDenials: readonly string[];

const runOnMachine = (text: string) =>
  runOrThrow(stage.lab.host(MACHINE).buildNsenterCommand(["sh", "-ec", text]));

/** Returns the kinds of denial, without pids and paths. Until auditd has started, the kernel logs them itself. */
async function listDenials(): Promise<string[]> {
  const log = await runOnMachine("dmesg | cat - /var/log/audit/audit.log");
  const denials = log.matchAll(/avc: +denied +(\{.*?\}).*?(scontext=\S+ tcontext=\S+ tclass=\w+)/g);
  return [...new Set([...denials].map(([, access, contexts]) => `${access} ${contexts}`))];
}

const listNewDenials = async () => (await listDenials()).filter((denial) => !systemDenials.includes(denial));

async function cutPowerAndBoot(name: string): Promise<void> {
  await stage.lab.host(name).kill();
  await stage.lab.host(name).start();
}

async function activate(active: "source" | "target"): Promise<string> {
  stage.configure((config) => {
    // The rehearsal would restart only an ordinary host.
    Object.assign(config, { active, options: { rehearseRollback: false } });
    Object.assign(config["target"] as object, { installDir: "/srv/zookeeper" });
  });
  return expectSuccess(await stage.pulumi.up());
}

/** Each move gets a new session, because a power cut can outlast one, and an expired session checks no write. */
async function expectMoveKeepsWrites(to: "source" | "target"): Promise<void> {
  // A faster writer would keep the emulated processor so busy that the checks time out.
  const writer = await SessionWriter.start(stage.lab.inventory.old, { pauseMs: 1000 });
  const output = await activate(to);
  expect(output).toMatch(new RegExp(`DONE +the ${to} is active`));
  expect(output).not.toContain("are not forwarded");
  expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
}

beforeAll(async () => {
  expect(await runOnMachine("systemctl is-system-running --wait; getenforce")).toBe("running\nEnforcing\n");
  await runOnMachine(`
    printf '%s\\n' '[Service]' Type=oneshot RemainAfterExit=yes \\
      'ExecStart=/bin/sh -c "while [ -e ${DISK_HOLD_FILE} ]; do sleep 1; done"' >/etc/systemd/system/attach-disk.service
    echo '/opt/disk ${ZK_DATA_DIR} none bind,nofail,x-systemd.requires=attach-disk.service' >>/etc/fstab
    mkdir -p /opt/disk ${ZK_DATA_DIR}
    systemctl daemon-reload
    systemctl start ${ZK_DATA_DIR}
    sync`);
  systemDenials = await listDenials();
});

afterEach(async () => expect(await listNewDenials()).toEqual([]));

test("the target is installed below /srv", async () => {
  await activate("source");
  expect(await runOnMachine(`ls -Z ${SERVER_SCRIPT}`)).toContain(":var_t:");
});

test("the migration succeeds after a power cut, which leaves zero bytes in a log", async () => {
  // A cut of the virtual machine leaves them only sometimes, and that of an ordinary host always.
  await cutPowerAndBoot("zk-new2");
  expect(stage.lab.host("zk-new2").readFile("/var/log/zookeeper/zookeeper.log")?.includes(0)).toBe(true);
  await waitForLabQuorum(stage.new, SERVER_START_TIMEOUT_MS);
  await expectMoveKeepsWrites("target");
});

test("after a power cut of the machine, the server waits for its data disk, and starts from a script that systemd may not execute", async () => {
  // Red Hat's policy does not let systemd execute a file of type var_t. Debian's does, so the file's mode has to forbid it.
  await runOnMachine(
    `chmod a-x ${SERVER_SCRIPT}; touch ${DISK_HOLD_FILE}; sync ${SERVER_SCRIPT} ${DISK_HOLD_FILE} /etc`,
  );
  await cutPowerAndBoot(MACHINE);
  expect(
    await runOnMachine("systemctl start network-online.target; systemctl show -p ActiveState zookeeper"),
  ).toBe("ActiveState=inactive\n");
  await runOnMachine(`rm ${DISK_HOLD_FILE}`);
  await waitForLabQuorum(stage.new, SERVER_START_TIMEOUT_MS);
  await runOnMachine(`chmod a+x ${SERVER_SCRIPT}`);
});

test("the rollback keeps every write, and the forwarding's unit may use the firewall", async () => {
  await expectMoveKeepsWrites("source");

  // SELinux confines nft only when a unit starts it, so the keeper is made to load the rules.
  const table = `inet pulumi_zookeeper_forward_${ZK_CLIENT_PORT}`;
  await runOnMachine(`nft delete table ${table}`);
  await pollUntil("the keeper has restored its rules", async () =>
    (await runOnMachine(`nft list table ${table}`)).includes("jump to_proxy")
      ? undefined
      : "they do not divert",
  );
  await waitForLabQuorum(stage.new);
});

test("a descriptor that a unit passes on to nft would be reported as a denial", async () => {
  const earlier = await listDenials();
  await runOnMachine("systemd-run --quiet --wait /bin/sh -c 'nft list tables 8>>/run/inherited'");
  await pollUntil("the denial is logged", async () =>
    (await listDenials()).length > earlier.length ? undefined : "none",
  );
  const denials = await listNewDenials();
  expect(denials).toEqual([expect.stringMatching(/^\{ append \} scontext=\S+:iptables_t:/)]);
  systemDenials = [...systemDenials, ...denials];
});
