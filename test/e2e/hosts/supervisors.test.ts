/**
 * Tests discovery against the real systemd, supervisord and runit, an init script and a login shell. Each test lays out
 * one standalone server anew, beside a process called `neighbour`. No data is migrated.
 */
import { closeConnectionPool } from "../../../core/host/ssh/connection-pool";
import { withRuntime } from "../../../core/migration/session/runtime";
import { toEnsemble } from "../../../core/zookeeper/server/build-ensemble";
import { ensurePackageGroup } from "../../lab/assets";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene, SOURCE_SERVER_SCRIPT } from "../direct/scene";

const HOST = "zk-old1";
const NEIGHBOUR = "/usr/local/bin/neighbour infinity";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "single", znodes: 10, systemd: true, metrics: false });
  const unpack = scene.lab
    .host(HOST)
    .buildNsenterCommand(["tar", "-xC", "/", "--keep-directory-symlink", "--no-overwrite-dir"]);
  await runOrThrow(["sh", "-c", 'tar -cC "$0" . | "$@"', await ensurePackageGroup("supervisors"), ...unpack]);
  await scene.runOnHost(HOST, "useradd -m -s /bin/bash app; cp /bin/sleep /usr/local/bin/neighbour");
});
afterAll(() => scene?.close());
beforeEach(async () => {
  await closeConnectionPool();
  await scene.reset();
});

/** Stops the lab's own server, gives its files to the user `app`, and runs a script that starts it in another way. */
async function layOut(script: string): Promise<void> {
  await scene.runOnHost(
    HOST,
    `${SOURCE_SERVER_SCRIPT} stop; while pgrep -x java; do sleep 0.1; done; chown -R app: /opt/zookeeper /var/log/zookeeper
    unit() { name=$1; shift; printf '%s\\n' "$@" >/etc/systemd/system/$name.service; systemctl daemon-reload; }
    set -e; exec >/var/log/layout.log </dev/null
    ${script}`,
  );
  await waitForLabQuorum(scene.lab.oldEnsemble);
}

function buildArgs(commands: object = {}) {
  const args = scene.buildRawArgs();
  return { ...args, source: { hosts: args.source.hosts, ...commands } };
}

const findRefusal = async (commands?: object) => (await runPreview(buildArgs(commands))).refused;

/** Expects a passing preview, and commands that stop and start the server without touching its neighbour. */
async function expectWorkingCommands(stop: RegExp, commands?: object): Promise<void> {
  expect(await findRefusal(commands)).toBe("");
  const { source } = await discoverMigrationArgs(buildArgs(commands));
  const neighbourPid = await scene.runOnHost(HOST, "pgrep -x neighbour");
  await withRuntime({ migration: "", hosts: [source.hosts] }, async (runtime) => {
    const ensemble = toEnsemble("source", source).withHosts(runtime);
    expect(ensemble.getCommands(HOST).stop).toMatch(stop);
    for (const options of [{}, { kill: true, disable: true }]) {
      await ensemble.server(HOST).stop(options);
      expect(await queryServerMode(scene.lab.host(HOST).spec)).not.toBe("standalone");
      await ensemble.server(HOST).start();
      await waitForLabQuorum(scene.lab.oldEnsemble);
    }
  });
  expect(await scene.runOnHost(HOST, "ps -o user= -C java; pgrep -x neighbour")).toBe(`app\n${neighbourPid}`);
}

/** Writes a configuration with its own socket to $dir, with ZooKeeper in a group and a long `startsecs`. */
const writeSupervisordConfig = (
  command: string,
  more = "",
) => `printf '%s\\n' '[unix_http_server]' file=$dir/socket \\
  '[supervisord]' logfile=$dir/log pidfile=$dir/pid '[rpcinterface:supervisor]' \\
  supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface ${more} '[group:data]' programs=zk \\
  '[program:zk]' 'command=${command}' user=app autorestart=true stopasgroup=true startsecs=600 \\
  '[program:other]' 'command=${NEIGHBOUR}' >$dir/own.conf`;

test("supervisord is found behind a wrapper, and neither its unit nor another program is ever stopped", async () => {
  await layOut(`dir=/srv; mkdir /opt/tools; mv /usr/bin/supervisord /usr/bin/supervisorctl /opt/tools
    ${writeSupervisordConfig(`bash -c "${SOURCE_SERVER_SCRIPT} start-foreground; exit"`, "'[supervisorctl]' serverurl=unix://$dir/socket")}
    unit tools '[Service]' 'ExecStart=/usr/bin/python3 /opt/tools/supervisord -n -c /srv/own.conf'; systemctl start tools`);
  const control = "/opt/tools/supervisorctl -c /srv/own.conf";

  expect(await findRefusal({ stop: "systemctl stop tools" })).toMatch(
    /neighbour \(pid \d+\).*\[stop-affects-other-service\]/,
  );
  for (const stop of [
    `${control} stop other`,
    `${control} stop all`,
    "/opt/tools/supervisorctl stop data:zk",
  ])
    expect(await findRefusal({ stop })).toContain("[command-not-for-server]");
  await expectWorkingCommands(new RegExp(`^${control} stop data:zk$`));
});

test("a user's supervisord without a section for supervisorctl is controlled as that user, through its socket", async () => {
  await layOut(
    `dir=/home/app; ${writeSupervisordConfig(`${SOURCE_SERVER_SCRIPT} start-foreground`)}; su - app -c 'supervisord -c own.conf'`,
  );
  await expectWorkingCommands(
    /^runuser -u app -- supervisorctl -s unix:\/\/\/home\/app\/socket stop data:zk$/,
  );
});

test("runit is found, although its own unit runs another service too", async () => {
  await layOut(`add() { mkdir -p /srv/sv/$1; printf '#!/bin/sh\\nexec chpst -u app %s\\n' "$2" | install /dev/stdin /srv/sv/$1/run; }
    add zk '${SOURCE_SERVER_SCRIPT} start-foreground'; add other '${NEIGHBOUR}'
    unit services '[Service]' 'ExecStart=/usr/bin/runsvdir /srv/sv'; systemctl start services`);
  await expectWorkingCommands(/^sv stop \/srv\/sv\/zk$/);
});

const WRITE_INIT_SCRIPT = `install /dev/stdin /etc/init.d/zookeeper-server <<'END'
#!/bin/sh
export ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid
install -d -o app /var/run/zookeeper
case $1 in status) kill -0 "$(cat $ZOOPIDFILE)" ;; *) exec runuser -u app -- ${SOURCE_SERVER_SCRIPT} "$1" ;; esac
END
setsid ${NEIGHBOUR} 2>&1 &`;

test("an init script is found by its pid file", async () => {
  await layOut(`${WRITE_INIT_SCRIPT} /etc/init.d/zookeeper-server start 2>&1`);
  await expectWorkingCommands(/^\/etc\/init\.d\/zookeeper-server stop$/);
});

test("a unit without a main pid starts its server again, although it has stayed active", async () => {
  await layOut(`${WRITE_INIT_SCRIPT}
    unit zk '[Service]' Type=oneshot RemainAfterExit=yes 'ExecStart=/etc/init.d/zookeeper-server start' 'ExecStop=/etc/init.d/zookeeper-server stop'
    systemctl start zk`);
  await expectWorkingCommands(/^pkill/, { stop: "pkill -x java" });
});

test("a login shell's Java and directory are repeated in the proposed commands, and a command without them is refused", async () => {
  await layOut(`ln -s "$(dirname "$(dirname "$(readlink -f /usr/bin/java)")")" /opt/jdk; rm /usr/bin/java
    echo 'PATH=$PATH:/opt/jdk/bin' >>/home/app/.profile
    su - app -c 'cd /opt; ZOO_LOG_FILE=mine.log ${SOURCE_SERVER_SCRIPT} start; setsid ${NEIGHBOUR} &' 2>&1`);
  const plain = {
    start: `runuser -u app -- ${SOURCE_SERVER_SCRIPT} start`,
    stop: `runuser -u app -- ${SOURCE_SERVER_SCRIPT} stop`,
  };
  expect(await findRefusal(plain)).toContain("which finds no Java outside a login shell");

  const [, start, stop] = /start: "(.*)", stop: "(.*)"/.exec(await findRefusal()) ?? [];
  await expectWorkingCommands(/^cd \/opt && runuser -u app -- env JAVA_HOME=\S+ ZOO_LOG_FILE=mine.log /, {
    start: { [HOST]: start },
    stop,
  });
});

test("a unit that also runs another service is refused, whichever command would end its main process", async () => {
  await layOut(
    `unit both '[Service]' User=app 'ExecStart=/bin/sh -c "(${NEIGHBOUR} &); exec ${SOURCE_SERVER_SCRIPT} start-foreground"'; systemctl start both`,
  );
  expect(await findRefusal()).toMatch(
    /the unit both\.service, which also runs neighbour.*\[source-commands-unknown\]/,
  );
  expect(await findRefusal({ start: "systemctl start both", stop: "pkill -x java" })).toContain(
    "[stop-affects-other-service]",
  );
});

test("a unit that another service requires is refused, until that service only wants it", async () => {
  await layOut(`unit zk '[Service]' User=app Restart=always 'ExecStart=${SOURCE_SERVER_SCRIPT} start-foreground'
    unit broker '[Unit]' Requires=zk.service '[Service]' 'ExecStart=${NEIGHBOUR}'; systemctl start broker`);
  expect(await findRefusal()).toMatch(
    /broker\.service, which depends on zk\.service.*\[stop-affects-other-service\]/,
  );

  await scene.runOnHost(
    HOST,
    "sed -i s/Requires/Wants/ /etc/systemd/system/broker.service; systemctl daemon-reload",
  );
  await expectWorkingCommands(/^systemctl stop zk\.service$/);
});
