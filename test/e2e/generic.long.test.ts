/**
 * A consumer of the kind `generic`, through Pulumi. The program is ZooKeeper's own command line client. A service script
 * starts it with the connect string from a properties file, and it registers under its chroot with an ephemeral znode.
 */
import { cpSync, writeFileSync } from "node:fs";
import { connectString, type HostSpec } from "../lab/layout";
import { until } from "../lab/wait";
import { openZooKeeper } from "../lab/zookeeper-session";
import { ended, refused } from "./harness/expect";
import { useStage } from "./harness/stage";

const stage = useStage({ znodes: 200 });

const FILE = "/etc/member.properties";
const SERVICE = "/usr/local/bin/member";
/** While this file exists, the health command fails. */
const SICK = "/run/sick";

const SCRIPT = `#!/bin/sh
runs() { pgrep -u nobody -x java >/dev/null; }
case $1 in
  stop) echo stop >> /var/log/member.calls; pkill -u nobody; while runs; do sleep 0.05; done ;;
  restart)
    echo restart >> /var/log/member.calls; pkill -u nobody; while runs; do sleep 0.05; done
    : > /var/log/member.log
    setsid setpriv --reuid nobody --regid nogroup --clear-groups sh -c '
      { echo "create -s -e /members/$(hostname)- up"; sleep infinity; } |
        java -XX:TieredStopAtLevel=1 -cp "/opt/member/*" org.apache.zookeeper.ZooKeeperMain -server "$1"
    ' - "$(sed -n 's/^zookeeper.connect=//p' ${FILE})" </dev/null >>/var/log/member.log 2>&1 & ;;
  health) [ ! -e ${SICK} ] && runs && grep -q '^Created /members/' /var/log/member.log ;;
esac
`;

const fileFor = (side: readonly HostSpec[]) =>
  `# Who we are\ndb.auth=hunter2\nzookeeper.connect=${connectString(side)}/app\nretries = 3\n`;
const hosts = () => stage.clickhouse.map(({ name }) => stage.lab.host(name));
const files = () => hosts().map((host) => host.peek(FILE)?.toString());
const write = (name: string, text: string) => writeFileSync(stage.lab.host(name).seenFromOutside(FILE), text);

beforeAll(async () => {
  const session = await openZooKeeper(stage.lab.inventory.old);
  for (const path of ["/app", "/app/members"]) await session.create(path, "");
  await session.close();
  for (const host of hosts()) {
    cpSync(stage.lab.inventory.distribution.path, host.seenFromOutside("/opt/release.tar.gz"));
    writeFileSync(host.seenFromOutside(SERVICE), SCRIPT, { mode: 0o755 });
    write(host.name, fileFor(stage.old));
    const jars =
      "mkdir /opt/member; tar -xzf /opt/release.tar.gz -C /opt/member --strip-components 2 --wildcards '*/lib/*.jar'; rm /opt/member/jline*";
    await host.exec(["sh", "-c", `clickhouse-service stop; ${jars}; ${SERVICE} restart`]);
  }
  await expectMembersOn(stage.old);
  await calls();
});

function configure(more: Record<string, unknown> = {}): void {
  stage.configure((config) => {
    const { clickhouse } = config["consumers"] as { clickhouse: { hosts: object } };
    const app = {
      kind: "generic",
      hosts: clickhouse.hosts,
      files: [{ path: FILE, key: "zookeeper.connect" }],
      runAs: "nobody",
      healthTimeoutSeconds: 20,
      ...Object.fromEntries(["restart", "stop", "health"].map((verb) => [verb, `${SERVICE} ${verb}`])),
    };
    Object.assign(config, { consumers: { app } }, more);
  });
}

/** Expects that each running client has registered its znode on the given ensemble, under the chroot. */
async function expectMembersOn(side: readonly HostSpec[]): Promise<void> {
  const session = await openZooKeeper(connectString(side));
  await until("every member is registered", async () => {
    const there = await session.children("/app/members");
    const own = hosts().map(
      (host) => /^Created \/members\/(\S+)/m.exec(String(host.peek("/var/log/member.log")))?.[1],
    );
    return own.every((name) => there.includes(name ?? "")) ? undefined : `${own.join()} of ${there.join()}`;
  }).finally(() => session.close());
}

/** Returns the commands that the service script received on each host since the last call. */
function calls(): Promise<string[]> {
  const read = "touch /var/log/member.calls; xargs < /var/log/member.calls; rm /var/log/member.calls";
  return Promise.all(hosts().map(async (host) => (await host.exec(["sh", "-c", read])).stdout.trim()));
}

test("a file that names other servers is refused, and a failing health command stops the move before the fence", async () => {
  configure();
  write("ck2", fileFor(stage.clickhouse));
  expect(refused(await stage.pulumi.preview())).toMatch(
    /ck2:\/etc\/member.properties: [^]*config-names-other-servers/,
  );
  write("ck2", fileFor(stage.old));

  await stage.lab.host("ck2").exec(["touch", SICK]);
  const up = refused(await stage.pulumi.up());
  await stage.lab.host("ck2").exec(["rm", SICK]);
  expect(up).toContain(`${SERVICE} health`);
  expect(up).not.toContain("WRITES PAUSED");
  expect(await calls()).toEqual(["", ""]);
});

test("the preview shows the edit and no other line; up restarts one host after the other", async () => {
  const text = ended(await stage.pulumi.preview()) + (await stage.plan());
  expect(text).toContain(`+zookeeper.connect=${connectString(stage.new)}/app`);
  expect(text).not.toContain("hunter2");

  ended(await stage.pulumi.up());
  expect(files()).toEqual([fileFor(stage.new), fileFor(stage.new)]);
  await expectMembersOn(stage.new);
  expect(await calls()).toEqual(["restart", "restart"]);
});

test("up corrects a file that has drifted, and restarts only that host", async () => {
  write("ck2", fileFor(stage.old));
  expect(ended(await stage.pulumi.preview())).toContain(`ck2:${FILE} was changed since it was repointed`);
  ended(await stage.pulumi.up());
  expect(files()).toEqual([fileFor(stage.new), fileFor(stage.new)]);
  await expectMembersOn(stage.new);
  expect(await calls()).toEqual(["", "restart"]);
});

test("a rollback restores the connect string, and keeps lines that were added to the file since", async () => {
  write("ck2", `${fileFor(stage.new)}added=since\n`);
  configure({ active: "source" });
  ended(await stage.pulumi.up());
  expect(files()).toEqual([fileFor(stage.old), `${fileFor(stage.old)}added=since\n`]);
  await expectMembersOn(stage.old);
  expect(await calls()).toEqual(["restart", "restart"]);
});

test("if the old ensemble keeps serving, every host is stopped before the data moves", async () => {
  configure({ options: { fence: "consumersOnly" } });
  ended(await stage.pulumi.up());
  await expectMembersOn(stage.new);
  expect(await calls()).toEqual(["stop restart", "stop restart"]);
});
