/**
 * A local user runs a process with a server's arguments and a copy of its zoo.cfg. `daemon` runs the server, and `nobody` the
 * impostor. Both are fakes: a copy of Perl that is called `java`, and only listens.
 */
import { recognizeConsumer } from "../../core/consumers/drivers";
import { findConnectedPrograms } from "../../core/host/programs";
import { quote } from "../../core/engine/commands";
import { findListeners } from "../../core/host/sockets";
import { proposeScriptCommands } from "../../core/zookeeper/discovery/launch-script";
import { findSupervisor } from "../../core/zookeeper/discovery/supervisor";
import { findServer, type DiscoveryHints } from "../../core/zookeeper/observation/discover";
import { pollUntil } from "../lab/wait";
import { NFTABLES, startNamespaceHost, type NamespaceHost } from "./namespace-host";

const DATA_DIR = "/var/lib/data";
const MAIN_CLASS = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
/** The match untaints the variables, which Perl demands if the real and effective uids differ. */
const PROGRAM = `use IO::Socket::INET; %env = map { /(.*)/s } %ENV;
  $server = IO::Socket::INET->new(LocalAddr => $env{LISTEN}, Listen => 9) or die if $env{LISTEN};
  $client = IO::Socket::INET->new($env{DIAL}) or die if $env{DIAL};
  open PID, ">", $env{ZOOPIDFILE}; print PID $$; close PID; sleep`;

let machine: NamespaceHost;
beforeEach(async () => {
  machine = await startNamespaceHost("zk1", NFTABLES, "console.log('ready'); setInterval(() => {}, 1e6)");
  machine.host.readFile = async (path) => {
    const { status, stdout } = machine.run(`timeout 10 cat ${quote(path)}`);
    return status === 0 ? Buffer.from(stdout) : undefined;
  };
  run(`chmod 755 /run /var/lib; install -d -o daemon ${DATA_DIR}; install -m 666 /dev/null /run/calls`);
});
afterEach(() => machine.stop());

function run(command: string): string {
  const result = machine.run(`set -e; umask 022; ${command}`);
  expect(result).toMatchObject({ status: 0 });
  return result.stdout;
}

interface FakeServer {
  /** `ADDRESS:PORT`. @default it does not listen */
  readonly listen?: string;
  readonly dial?: string;
  /** The port in its zoo.cfg. @default 2181 */
  readonly clientPort?: number;
  /** Replaces `setpriv`, which switches to the user. */
  readonly launcher?: string;
  /** @default "java" */
  readonly name?: string;
  /** The working directory. @default "/" */
  readonly directory?: string;
}

/** Installs a release in the user's directory, whose zkEnv.sh records who runs it, and starts it. Returns the pid. */
async function start(user: string, server: FakeServer): Promise<number> {
  const { listen = "", dial = "", clientPort = 2181, name = "java", directory = "/" } = server;
  const { launcher = `setpriv --reuid ${user}` } = server;
  const home = `/var/lib/${user}`;
  run(`mkdir -p ${home}/bin ${home}/conf; cd ${home}; cp /usr/bin/perl ${name}; install /dev/null bin/zkServer.sh
    echo 'id -un >>/run/calls; JAVA=${home}/java' >bin/zkEnv.sh; printf %s ${quote(PROGRAM)} >program
    printf 'dataDir=${DATA_DIR}\\nclientPort=${clientPort}\\n' >conf/zoo.cfg; chown -R ${user} .; install -m 666 /dev/null pid`);
  machine.start(`cd ${directory}; LISTEN=${listen} DIAL=${dial} ZOOPIDFILE=${home}/pid exec ${launcher} \\
    ${home}/${name} ${home}/program ${home}/bin/../lib ${MAIN_CLASS} ${home}/conf/zoo.cfg`);
  const readPid = () => Number(run(`cat ${home}/pid`));
  await pollUntil(`the process of ${user} runs`, async () => (readPid() ? undefined : "not yet"));
  return readPid();
}

const findOwner = async (hints: DiscoveryHints) => (await findServer(machine.host, hints))?.process.owner;
const listCallers = () => [...new Set(run("cat /run/calls").split("\n").filter(Boolean))];

test.each<[string, FakeServer]>([
  ["listens nowhere", {}],
  ["listens on another port than its zoo.cfg names", { listen: "127.0.0.1:4000" }],
  [
    "holds the port in a network of its own",
    { listen: "0.0.0.0:2181", launcher: "unshare --net setpriv --reuid nobody" },
  ],
])("an older process that %s is ignored", async (_, impostor) => {
  await start("nobody", impostor);
  await start("daemon", { listen: "127.0.0.1:2181" });
  expect(await findOwner({ dataDir: DATA_DIR, clientPort: 2181 })).toBe("daemon");
  expect((await findServer(machine.host, {}))?.unsupervised?.proposal?.start).toContain(
    "runuser -u daemon --",
  );
  expect(listCallers()).toEqual(["daemon"]);
});

test("a process that listens nowhere does not stand in for a stopped server", async () => {
  await start("nobody", {});
  expect(await findServer(machine.host, {})).toBeUndefined();
});

test("a second server with the same dataDir is not chosen, and the client port tells the two apart", async () => {
  await start("nobody", { listen: "127.0.0.1:4000", clientPort: 4000 });
  await start("daemon", { listen: "127.0.0.1:2182", clientPort: 2182 });
  expect(await findOwner({})).toBeUndefined();
  expect(await findOwner({ dataDir: DATA_DIR })).toBeUndefined();
  expect(await findOwner({ clientPort: 2182 })).toBe("daemon");
});

test("of two processes that hold the port at different addresses, neither is chosen", async () => {
  await start("nobody", { listen: "127.0.0.2:2181" });
  await start("daemon", { listen: "127.0.0.1:2181" });
  expect(await findOwner({ dataDir: DATA_DIR, clientPort: 2181 })).toBeUndefined();
});

test("a server is found while it is frozen and its port is closed", async () => {
  const pid = await start("daemon", { listen: "127.0.0.1:2182", clientPort: 2182 });
  run(`kill -STOP ${pid}
    nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c tcp dport 2182 drop'`);
  expect(await findOwner({})).toBe("daemon");
});

test("nothing of a user's process runs as root once root's process has taken its pid", async () => {
  const pid = await start("nobody", { listen: "127.0.0.1:2181" });
  const { process, config } = (await findServer(machine.host, {}))!;
  expect(listCallers()).toEqual(["nobody"]);
  run(`kill -KILL ${pid}; while [ -d /proc/${pid} ]; do sleep 0.01; done; : >/run/calls
    echo ${pid - 1} >/proc/sys/kernel/ns_last_pid; sleep 600 >/dev/null 2>&1 & [ $! = ${pid} ]`);
  await expect(proposeScriptCommands(machine.host, process, config)).rejects.toThrow("has ended");
  await expect(findSupervisor(machine.host, process)).rejects.toThrow("has ended");
  expect(listCallers()).toEqual([]);
});

test.each([
  ["root", "/run/home"],
  ["nobody", "/"],
])(
  "a server that root has started in a directory of %s is proposed to start in %s",
  async (owner, proposed) => {
    run(`install -d -o ${owner} /run/home`);
    await start("root", { listen: "127.0.0.1:2181", directory: "/run/home" });
    const server = await findServer(machine.host, {});
    expect(server?.unsupervised?.proposal?.start).toContain(`cd ${proposed} && `);
  },
);

test("a process that has only root's effective uid has no owner", async () => {
  const pid = await start("nobody", { listen: "127.0.0.1:2181", launcher: "setpriv --ruid nobody" });
  const [listener] = await findListeners({ host: machine.host, port: 2181 });
  expect([listener?.pid, listener?.owner]).toEqual([pid, undefined]);
});

test.each(["", "127.0.0.1:4000"])(
  "a client that is only named like ClickHouse, and listens on %j, is no consumer",
  async (listen) => {
    await start("bin", { listen: "127.0.0.1:2181" });
    await start("daemon", { name: "clickhouse-server", listen: "127.0.0.1:8123" });
    await start("nobody", { name: "clickhouse-server", listen, dial: "127.0.0.1:2181" });
    const [impostor] = await findConnectedPrograms(machine.host, [2181]);
    expect(impostor).toMatchObject({ name: "clickhouse-server", owner: "nobody" });
    expect(await recognizeConsumer(impostor!, machine.host)).toBeUndefined();
  },
);
