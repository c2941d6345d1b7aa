/** What each event of a sequence does to the lab's hosts. `test/unit/model/explorer/events.ts` is the model's version. */
import { formatDisableCommand, formatEnableCommand } from "../../../core/zookeeper/server/disable";
import type { LabHost } from "../../lab/host";
import type { Lab } from "../../lab/lab";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { getNamespaceName } from "../../lab/network";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import type { Event } from "../../unit/model/explorer/sequence";
import { queryOwnServer } from "../harness/own-server";

type Effect = (host: LabHost, faults: LabFaults) => unknown;

const DROP_IN = "etc/systemd/system/zookeeper.service.d/broken.conf";
const SSH_RULE = "priority 5 ipproto tcp sport 22 blackhole";
/** Matches a listener on port 3888 or 4181 in /proc/net/tcp. */
const ELECTION_LISTENER = ":(0F30|1055) 0+:0000 0A";
const UNUSED_MAC_ADDRESS = "02:77:00:00:ff:ff";

/** The effects of an event follow each other, and each happens on all of its hosts at once. */
const EFFECTS: Partial<Record<Event["name"], readonly Effect[]>> = {
  "power-off": [powerOff],
  reboot: [powerOff, boot],
  hang: [(host, { hung }) => host.isOn() && hung.add(host), (host) => run(host, "pkill -STOP -x java")],
  break: [(host, { broken }) => broken.add(host), applyBreakage, stopServer],
  wipe: [
    stopServer,
    (host) => editDisk(host, `rm -rf {.${ZK_DATA_DIR},.${ZK_DATA_LOG_DIR}}/version-2`),
    startServer,
  ],
  partition: [(host, { partitioned }) => partitioned.add(host)],
  "cut-ssh": [cutSsh],
  isolate: [(host, { partitioned }) => partitioned.add(host), cutSsh],
  "break-login": [(host, { withoutLogin }) => withoutLogin.add(host), (host) => setLoginShell(host, "false")],
  elect: [],
  "reload-firewall": [(host) => run(host, "nft flush ruleset")],
  enable: [enableByHand],
  disable: [(host) => editDisk(host, formatDisableCommand(`.${ZK_DATA_LOG_DIR}`)), stopServer],
  repair: [repair],
};

/** The lab's hosts share a disk, so it cannot be full, and a real kill cannot choose the host that gets the last entry. */
export function canInject({ name, args }: Event): boolean {
  return name === "kill" ? args.length === 0 : name in EFFECTS;
}

export class LabFaults {
  readonly hung = new Set<LabHost>();
  readonly broken = new Set<LabHost>();
  readonly partitioned = new Set<LabHost>();
  readonly withoutSsh = new Set<LabHost>();
  readonly withoutLogin = new Set<LabHost>();

  constructor(readonly lab: Lab) {}

  async inject({ name, args }: Event): Promise<void> {
    const hosts = args.map((machine) => this.lab.host(machine));
    const wasPartitioned = this.partitioned.size > 0;
    if (name === "elect") await this.forceElection(hosts[0]!);
    for (const effect of EFFECTS[name]!) await Promise.all(hosts.map(async (host) => effect(host, this)));
    if (wasPartitioned || this.partitioned.size > 0) await this.applyPartition();
  }

  /** Suspends the leader until its followers have given up on it. Unlike a restart, this keeps its process. */
  private async forceElection({ spec }: LabHost): Promise<void> {
    const members = this.lab.specs
      .filter(({ role }) => role === spec.role)
      .map(({ name }) => this.lab.host(name));
    const modes = await Promise.all(members.map(queryOwnMode));
    const leader = members[modes.indexOf("leader")];
    if (!leader) return;
    await run(leader, "pkill -STOP -x java");
    const followers = members.filter((_, index) => modes[index] === "follower");
    await pollUntil("the followers leave their leader", async () => {
      const current = await Promise.all(followers.map(queryOwnMode));
      return current.every((mode) => mode === "follower") ? "they still follow" : undefined;
    });
    await run(leader, "pkill -CONT -x java");
  }

  /** A wrong MAC address loses packets silently, and survives a firewall reload. */
  private async applyPartition(): Promise<void> {
    const hosts = this.lab.specs.map(({ name }) => this.lab.host(name));
    for (const host of hosts) {
      const unreachable = hosts.filter((other) => this.partitioned.has(other) !== this.partitioned.has(host));
      await runIp(host, [
        "neighbor flush dev eth0 nud permanent",
        ...unreachable.map(
          ({ spec }) => `neighbor replace ${spec.address} lladdr ${UNUSED_MAC_ADDRESS} dev eth0`,
        ),
      ]);
    }
  }
}

/** Asks the host's own server, even if its port is closed or forwarded. Returns undefined unless that server serves. */
export async function queryOwnMode(host: LabHost): Promise<string | undefined> {
  return host.isOn() ? /^Mode: (\w+)/m.exec(await queryOwnServer(host))?.[1] : undefined;
}

async function powerOff(host: LabHost, faults: LabFaults): Promise<void> {
  await host.kill();
  faults.hung.delete(host);
  await restoreSsh(host, faults);
}

async function boot(host: LabHost): Promise<void> {
  if (host.isOn()) return;
  await host.start();
  await run(host, "systemctl is-system-running --wait");
  await waitForStartAttempt(host);
}

async function stopServer(host: LabHost, { hung }: LabFaults): Promise<void> {
  hung.delete(host);
  await run(host, "systemctl stop --no-block zookeeper; while pkill -9 -x java; do sleep 0.05; done");
}

async function startServer(host: LabHost): Promise<void> {
  const start = isSource(host) ? "setsid /etc/lab/boot.d/zookeeper" : "systemctl start zookeeper";
  await run(host, `systemctl reset-failed; pgrep -x java || ${start} >/dev/null 2>&1`);
  await waitForStartAttempt(host);
}

/** Without this wait, a server that is still starting would pass for one that cannot start. */
async function waitForStartAttempt(host: LabHost): Promise<void> {
  const first = (await run(host, "pgrep -of '[z]kServer.sh|[Q]uorumPeerMain'")).trim();
  if (first === "") return;
  await pollUntil(`the server on ${host.name} joins an election or exits`, async () => {
    const isStarting = await run(
      host,
      `sleep 0.3; [ ! -d /proc/${first} ] || grep -qsE '${ELECTION_LISTENER}' /proc/net/tcp* || echo yes`,
    );
    return isStarting && !(await queryOwnMode(host)) ? "it is starting" : undefined;
  });
}

async function applyBreakage(host: LabHost, { broken, lab }: LabFaults): Promise<void> {
  const [file, text] = isSource(host)
    ? [`.${lab.inventory.source.home}/conf/zookeeper-env.sh`, '[ "$1" != start ] || exit 1']
    : [DROP_IN, "[Service]\nExecStartPre=/bin/false"];
  await editDisk(
    host,
    broken.has(host) ? `mkdir -p $(dirname ${file}); echo '${text}' >${file}` : `rm ${file}`,
  );
  await run(host, "systemctl daemon-reload");
}

async function cutSsh(host: LabHost, { withoutSsh }: LabFaults): Promise<void> {
  if (!host.isOn() || withoutSsh.has(host)) return;
  withoutSsh.add(host);
  await runIp(host, [`rule add ${SSH_RULE}`]);
}

function setLoginShell(host: LabHost, program: string): Promise<string> {
  return editDisk(host, `sed -i '/^root:/s|[^:]*$|/bin/${program}|' etc/passwd`);
}

async function restoreSsh(host: LabHost, { withoutSsh }: LabFaults): Promise<void> {
  if (withoutSsh.delete(host)) await runIp(host, [`rule delete ${SSH_RULE}`]);
}

/** Follows the notice that a disabled server has in `version-2`. A pinned server also needs a reboot. */
async function enableByHand(host: LabHost, faults: LabFaults): Promise<void> {
  const directories = { dataDir: `.${ZK_DATA_DIR}`, dataLogDir: `.${ZK_DATA_LOG_DIR}` };
  const isDisabled = await editDisk(host, `find ${directories.dataLogDir} -name README || true`);
  if (!isDisabled) return boot(host);
  await editDisk(host, `${formatEnableCommand({ ...directories, alone: false })} || true`);
  if (await run(host, "cat /run/pulumi-zookeeper/fence-*/state")) await powerOff(host, faults);
  await boot(host);
  await startServer(host);
}

async function repair(host: LabHost, faults: LabFaults): Promise<void> {
  const hadFailed = faults.hung.has(host) || faults.broken.has(host);
  faults.partitioned.delete(host);
  await restoreSsh(host, faults);
  if (faults.withoutLogin.delete(host)) await setLoginShell(host, "bash");
  if (faults.broken.delete(host)) await applyBreakage(host, faults);
  if (faults.hung.has(host)) await stopServer(host, faults);
  await boot(host);
  if (hadFailed) await startServer(host);
}

function isSource({ spec }: LabHost): boolean {
  return spec.role === "old-zookeeper";
}

/** Returns the script's output, and ignores its exit code: an event may hit a host that is off or has no server. */
async function run(host: LabHost, script: string): Promise<string> {
  return host.isOn() ? (await host.exec(["sh", "-c", script])).stdout : "";
}

/** Runs a script in the root directory of a host's disk, whether the host is on or off. Its paths must be relative. */
function editDisk(host: LabHost, script: string): Promise<string> {
  return runOrThrow([
    "env",
    "-C",
    host.isOn() ? host.toMachinePath("/") : host.ownDisk,
    "bash",
    "--norc",
    "-c",
    script,
  ]);
}

function runIp({ name }: LabHost, lines: readonly string[]): Promise<string> {
  return runOrThrow(
    ["nsenter", `--net=/run/netns/${getNamespaceName(name)}`, "ip", "-batch", "-"],
    `${lines.join("\n")}\n`,
  );
}
