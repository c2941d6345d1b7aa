/**
 * The path of a new user on each of the lab's source layouts: `init` and the preview, and on two of them also `up`, a
 * reboot of an old host, and `destroy`. supervisors.test.ts runs the kinds of commands that the other layouts have.
 */
import { readFileSync } from "node:fs";
import type { Load } from "../../lab/load/process";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import type { SourceLayoutName } from "../../lab/source-layouts";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage, type Stage, type StageOptions } from "../harness/stage";

interface LayoutExpectations {
  /** Matches the stack file that `init` writes. */
  readonly stackFile: RegExp;
  /** Each matches the preview's output or its plan, in which every run of white space is a single space. */
  readonly preview: readonly RegExp[];
  /** Whether the old hosts can forward. @default true */
  readonly forwards?: boolean;
}

describe("Cloudera Manager, with ZooKeeper 3.4.5 and the tools of CentOS 7", () => {
  const stage = useLayout(
    { layout: "cloudera", oldHosts: true },
    {
      stackFile: /run by Cloudera Manager's supervisord \(zookeeper-server\)/,
      preview: [
        /stop \/opt\/cloudera\/cm-agent\/bin\/supervisorctl -c \S+supervisord\.conf stop/,
        /Before the move, put the ZooKeeper service into maintenance mode in Cloudera Manager/,
      ],
    },
  );
  testRoundTrip(stage, { forwards: true, runsAsRoot: false });
});

describe("Docker, whose engine keeps restarting a disabled container", () => {
  const stage = useLayout(
    { layout: "docker" },
    { stackFile: /run by docker \(zookeeper\)/, preview: [/stop docker stop zookeeper/], forwards: false },
  );
  testRoundTrip(stage, { forwards: false, runsAsRoot: true }, () =>
    pollUntil("the engine restarts the disabled container in a loop", async () => {
      const { stdout } = await stage.lab
        .host("zk-old2")
        .exec(["docker", "inspect", "-f", "{{.RestartCount}}", "zookeeper"]);
      return Number(stdout) > 1 ? undefined : `${stdout.trim()} restarts`;
    }),
  );
});

describe("Ambari, whose agent's unit also holds another service", () => {
  useLayout(
    { layout: "ambari" },
    {
      stackFile: /start: .*runuser -u zookeeper -- env ZOOCFGDIR=\S+ \S+zkServer\.sh start/,
      preview: [/Before the move, turn on maintenance mode for ZooKeeper in Ambari/],
    },
  );
});

describe("a forking unit, as Ansible roles install it", () => {
  useLayout(
    { layout: "ansible" },
    {
      stackFile: /run by systemd \(zookeeper\.service\)/,
      preview: [/stop systemctl stop zookeeper\.service/, /a comment names Ansible/],
    },
  );
});

describe("Debian's package, whose generated unit has no main pid", () => {
  useLayout(
    { layout: "debian" },
    {
      stackFile: /run by systemd \(zookeeper\.service\)/,
      preview: [/stop systemctl stop zookeeper\.service/],
    },
  );
});

describe("a tarball, started from a login shell that alone knows Java", () => {
  useLayout(
    { layout: "tarball" },
    {
      stackFile:
        /start: cd \/opt\/module\/zookeeper && runuser -u hadoop -- env JAVA_HOME=\/opt\/module\/jdk /,
      preview: [/dataDir \/opt\/module\/zookeeper\/zkData/],
    },
  );
});

/** Boots a lab with the layout, and registers the test that writes its stack file. */
function useLayout(
  options: StageOptions & { readonly layout: SourceLayoutName },
  { stackFile, preview, forwards = true }: LayoutExpectations,
): Stage {
  const stage = useStage({ scenario: "zookeeper", znodes: 50, ...options });

  test("init needs no answers, and the preview passes", async () => {
    stage.pulumi.configure({ reports: undefined });
    const init = await stage.runCli("init", ...buildInitOptions(stage.lab.inventory), "--accept-host-keys");
    expect(init).toMatchObject({ code: 0 });
    expect(readFileSync(STACK_CONFIG, "utf8").replace(/\s+/g, " ")).toMatch(stackFile);

    const settings = [
      `reports=${stage.pulumi.reports}`,
      ...(forwards ? [] : ["options.acceptForeignClients=true"]),
      "target.jvm.initialHeap=256m",
      "target.jvm.maxHeap=768m",
    ];
    expectSuccess(
      await stage.pulumi.run([
        "config",
        "set-all",
        "--path",
        ...settings.flatMap((pair) => ["--plaintext", pair]),
      ]),
    );

    const output = `${expectSuccess(await stage.pulumi.preview())} ${await stage.readPlan()}`.replace(
      /\s+/g,
      " ",
    );
    for (const pattern of preview) expect(output).toMatch(pattern);
  });

  return stage;
}

/**
 * Registers a migration and a rollback under a client that must lose nothing.
 * @param forwards false if the client has to be repointed by hand after each move
 */
function testRoundTrip(
  stage: Stage,
  { forwards, runsAsRoot }: { readonly forwards: boolean; readonly runsAsRoot: boolean },
  beforeRollback?: () => Promise<void>,
): void {
  const runOnHost = async (name: string, script: string) =>
    (await stage.lab.host(name).exec(["sh", "-c", script])).stdout.trim();
  const listNeighbourPids = () =>
    Promise.all(stage.old.map(({ name }) => runOnHost(name, "pgrep -x neighbour")));
  let neighbourPids: string[];
  let load: Load;
  const repointLoad = async (side: "old" | "new") => {
    if (forwards) return;
    await load.sendCommand(`repoint ${stage.lab.inventory[side]}`);
    await load.sendCommand("resume");
  };

  test("pulumi up loses no write and interrupts no other service", async () => {
    neighbourPids = await listNeighbourPids();
    for (const pid of neighbourPids) expect(pid).toMatch(/^\d+$/);
    load = await stage.startLoad({ inserts: 0 });
    const output = expectSuccess(await stage.pulumi.up());
    expect(output).toMatch(/DONE +the target is active/);
    expect(output).not.toContain("should be stopped");

    await repointLoad("new");
    await stage.expectNoWritesLost("new");
    expect(await listNeighbourPids()).toEqual(neighbourPids);
  });

  test("after a reboot of an old host, pulumi destroy brings back all three servers with every write", async () => {
    const rebooted = stage.lab.host("zk-old2");
    await rebooted.kill();
    await rebooted.start();
    await pollUntil("zk-old2 has started its services", async () => {
      neighbourPids[1] = await runOnHost("zk-old2", "pgrep -x neighbour");
      return neighbourPids[1] !== "" ? undefined : "the neighbour does not run";
    });
    await beforeRollback?.();

    expectSuccess(await stage.pulumi.destroy());

    await waitForLabQuorum(stage.old);
    for (const host of stage.new) expect(await queryServerMode(host)).toContain("ECONNREFUSED");
    await repointLoad("old");
    await stage.expectNoWritesLost("old");
    expect(await listNeighbourPids()).toEqual(neighbourPids);
    const users = await Promise.all(stage.old.map(({ name }) => runOnHost(name, "ps -o user= -C java")));
    expect(users.includes("root")).toBe(runsAsRoot);
  });
}
