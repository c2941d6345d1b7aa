/** Installs ZooKeeper on the lab's new hosts as somebody else would. The lab needs systemd. */
import { quote } from "../../../core/engine/commands";
import { ensurePackageGroup } from "../../lab/assets";
import type { LabHost } from "../../lab/host";
import { getLabJvmFlags, ZK_CLIENT_PORT, ZK_ELECTION_PORT, ZK_PEER_PORT } from "../../lab/layout";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { installSourceLayout, SYSV_GENERATOR, SYSV_GENERATOR_HERE } from "../../lab/source-layouts";
import type { Stage } from "./stage";

/** Everything that the two installations put on a host, apart from data and logs. */
const OWNERS_PATHS = [
  ...["/usr/local/zk", "/etc/zk", "/etc/systemd/system/zk.service", "/srv/zk/myid"],
  ...["/etc/zookeeper", "/etc/default/zookeeper", "/etc/init.d/zookeeper", "/usr/share/zookeeper"],
];

interface OwnersHistory {
  /** Flags that follow the usual ones, and so override them. */
  readonly jvmFlags?: readonly string[];
  /** Further lines of zoo.cfg, without spaces. @default none */
  readonly settings?: readonly string[];
  /** Stands for this many earlier elections. @default 0 */
  readonly epoch?: number;
}

/** Unpacks the lab's target release as a typical Ansible role does, with a unit that always restarts it. */
export function installTargetByHand(
  stage: Stage,
  { settings = [], epoch = 0, jvmFlags = [] }: OwnersHistory = {},
): Promise<void> {
  return installOnEachHost(stage, async (host, id) => {
    const unpack = "mkdir -p /usr/local/zk && tar -xzC /usr/local/zk --strip-components 1 --no-same-owner";
    await pipeToHost(["cat", stage.lab.inventory.distribution.path], host, unpack);
    await runScript(
      host,
      `useradd -r keeper; mkdir -p /srv/zk/version-2 /var/log/zk /etc/zk; echo ${id} >/srv/zk/myid
      printf ${epoch} | tee /srv/zk/version-2/acceptedEpoch >/srv/zk/version-2/currentEpoch
      chown -R keeper /srv/zk /var/log/zk ${settings.includes("reconfigEnabled=true") ? "/etc/zk" : ""}
      printf '%s\\n' dataDir=/srv/zk admin.enableServer=false '4lw.commands.whitelist=*' ${listSettings(stage)} ${settings.join(" ")} >/etc/zk/zoo.cfg
      printf '%s\\n' '[Service]' User=keeper Restart=always 'ExecStart=/usr/local/zk/bin/zkServer.sh start-foreground' \\
        'Environment=ZOOCFGDIR=/etc/zk ZOO_LOG_DIR=/var/log/zk "SERVER_JVMFLAGS=${[JVM_FLAGS, ...jvmFlags].join(" ")}"' \\
        '[Install]' WantedBy=multi-user.target >/etc/systemd/system/zk.service
      systemctl -q enable --now zk`,
    );
  });
}

/** Installs Debian's own package, with the script of the lab's layout `debian` and what that expects on a host. */
export async function installTargetFromDebian(stage: Stage): Promise<void> {
  const packagesDir = await ensurePackageGroup("zookeeperd");
  const home = "/opt/lab-template";
  await installOnEachHost(stage, async (host, id) => {
    await pipeToHost(
      ["tar", "-cC", packagesDir, "."],
      host,
      "mkdir /opt/lab-packages && tar -xC /opt/lab-packages",
    );
    await pipeToHost(["cat", SYSV_GENERATOR_HERE], host, `cat >${SYSV_GENERATOR}`);
    await runScript(
      host,
      `mkdir -p /opt/zookeeper/data ${home}/conf; echo ${id} >/opt/zookeeper/data/myid
      printf '%s\\n' dataDir= ${listSettings(stage)} >${home}/conf/zoo.cfg
      echo 'JVMFLAGS="${JVM_FLAGS}"' >${home}/conf/java.env`,
    );
    await installSourceLayout(host, { layout: "debian", home });
  });
}

/** Returns a checksum for each new host of the names, owners, modes and contents of the owner's files. */
export function hashOwnersFiles(stage: Stage): Promise<string[]> {
  const list = `find ${OWNERS_PATHS.join(" ")} -printf '%p %U %m %l\\n' -type f -exec md5sum {} + 2>/dev/null`;
  return Promise.all(
    stage.new.map(({ name }) => runScript(stage.lab.host(name), `{ ${list} || true; } | sort | md5sum`)),
  );
}

const JVM_FLAGS = ["-Xmx768m", ...getLabJvmFlags("target").slice(0, 4)].join(" ");

async function installOnEachHost(
  stage: Stage,
  install: (host: LabHost, id: number) => Promise<void>,
): Promise<void> {
  await Promise.all(stage.new.map(({ name }, index) => install(stage.lab.host(name), index + 1)));
  await waitForLabQuorum(stage.new);
}

function listSettings(stage: Stage): string {
  const members = stage.new.map(
    ({ address }, index) => `server.${index + 1}=${address}:${ZK_PEER_PORT}:${ZK_ELECTION_PORT}`,
  );
  return ["tickTime=2000", "initLimit=10", "syncLimit=5", `clientPort=${ZK_CLIENT_PORT}`, ...members].join(
    " ",
  );
}

function runScript(host: LabHost, script: string): Promise<string> {
  return runOrThrow(host.buildNsenterCommand(["sh", "-ec", script]));
}

async function pipeToHost(producer: readonly string[], host: LabHost, script: string): Promise<void> {
  const consumer = host.buildNsenterCommand(["sh", "-c", script]);
  await runOrThrow(["sh", "-c", `${producer.map(quote).join(" ")} | "$@"`, "sh", ...consumer]);
}
