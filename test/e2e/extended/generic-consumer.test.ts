/**
 * Tests the migration of a `generic` consumer through Pulumi. The consumer is ZooKeeper's own command line client,
 * which a service script starts with the connect string from a properties file. The client registers itself with an
 * ephemeral znode under its chroot.
 */
import { cpSync, writeFileSync } from "node:fs";
import { formatLabConnectString, type HostSpec } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { openNativeSession } from "../../lab/zookeeper-session";
import { expectSuccess, expectRefusal } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 200 });

const FILE = "/etc/member.properties";
const SERVICE = "/usr/local/bin/member";
/** While this file exists, the health command fails. */
const UNHEALTHY_FILE = "/run/sick";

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
  health) [ ! -e ${UNHEALTHY_FILE} ] && runs && grep -q '^Created /members/' /var/log/member.log ;;
esac
`;

const renderProperties = (side: readonly HostSpec[]) =>
  `# Who we are\ndb.auth=hunter2\nzookeeper.connect=${formatLabConnectString(side)}/app\nretries = 3\n`;
const listAppHosts = () => stage.clickhouse.map(({ name }) => stage.lab.host(name));
const readPropertiesFiles = () => listAppHosts().map((host) => host.readFile(FILE)?.toString());
const writePropertiesFile = (name: string, text: string) =>
  writeFileSync(stage.lab.host(name).toMachinePath(FILE), text);

beforeAll(async () => {
  const session = await openNativeSession(stage.lab.inventory.old);
  for (const path of ["/app", "/app/members"]) await session.create(path, "");
  await session.close();
  for (const host of listAppHosts()) {
    cpSync(stage.lab.inventory.distribution.path, host.toMachinePath("/opt/release.tar.gz"));
    writeFileSync(host.toMachinePath(SERVICE), SCRIPT, { mode: 0o755 });
    writePropertiesFile(host.name, renderProperties(stage.old));
    const jars =
      "mkdir /opt/member; tar -xzf /opt/release.tar.gz -C /opt/member --strip-components 2 --wildcards '*/lib/*.jar'; rm /opt/member/jline*";
    await host.exec(["sh", "-c", `clickhouse-service stop; ${jars}; ${SERVICE} restart`]);
  }
  await expectMembersRegistered(stage.old);
  await readAndClearServiceCallLog();
});

function configureStackWithGenericConsumer(more: Record<string, unknown> = {}, consumer: object = {}): void {
  stage.configure((config) => {
    const { clickhouse } = config["consumers"] as { clickhouse: { hosts: object } };
    const app = {
      kind: "generic",
      hosts: clickhouse.hosts,
      files: [{ path: FILE, key: "zookeeper.connect" }],
      runAs: "nobody",
      healthTimeoutSeconds: 20,
      ...Object.fromEntries(["restart", "stop", "health"].map((verb) => [verb, `${SERVICE} ${verb}`])),
      ...consumer,
    };
    Object.assign(config, { consumers: { app } }, more);
  });
}

/** Expects that each running client has registered its znode on the given ensemble, under the chroot. */
async function expectMembersRegistered(side: readonly HostSpec[]): Promise<void> {
  const session = await openNativeSession(formatLabConnectString(side));
  await pollUntil("every member is registered", async () => {
    const registered = await session.children("/app/members");
    const own = listAppHosts().map(
      (host) => /^Created \/members\/(\S+)/m.exec(String(host.readFile("/var/log/member.log")))?.[1],
    );
    return own.every((name) => registered.includes(name ?? ""))
      ? undefined
      : `${own.join()} of ${registered.join()}`;
  }).finally(() => session.close());
}

/** Returns the commands that the service script received on each host since the last call. */
function readAndClearServiceCallLog(): Promise<string[]> {
  const read = "touch /var/log/member.calls; xargs < /var/log/member.calls; rm /var/log/member.calls";
  return Promise.all(listAppHosts().map(async (host) => (await host.exec(["sh", "-c", read])).stdout.trim()));
}

test("a file that names other servers is refused, and a failing health command stops the move before the fence", async () => {
  configureStackWithGenericConsumer();
  writePropertiesFile("ck2", renderProperties(stage.clickhouse));
  expect(expectRefusal(await stage.pulumi.preview())).toMatch(
    /ck2:\/etc\/member.properties: [^]*config-names-other-servers/,
  );
  writePropertiesFile("ck2", renderProperties(stage.old));

  await stage.lab.host("ck2").exec(["touch", UNHEALTHY_FILE]);
  const up = expectRefusal(await stage.pulumi.up());
  await stage.lab.host("ck2").exec(["rm", UNHEALTHY_FILE]);
  expect(up).toContain(`${SERVICE} health`);
  expect(up).not.toContain("WRITES PAUSED");
  expect(await readAndClearServiceCallLog()).toEqual(["", ""]);
});

test("the preview shows the edit and no other line; up restarts one host after the other", async () => {
  const text = expectSuccess(await stage.pulumi.preview()) + (await stage.readPlan());
  expect(text).toContain(`+zookeeper.connect=${formatLabConnectString(stage.new)}/app`);
  expect(text).not.toContain("hunter2");

  expectSuccess(await stage.pulumi.up());
  expect(readPropertiesFiles()).toEqual([renderProperties(stage.new), renderProperties(stage.new)]);
  await expectMembersRegistered(stage.new);
  expect(await readAndClearServiceCallLog()).toEqual(["restart", "restart"]);
});

test("up corrects a file that has drifted, and restarts only that host", async () => {
  writePropertiesFile("ck2", renderProperties(stage.old));
  expect(expectSuccess(await stage.pulumi.preview())).toContain(
    `ck2:${FILE} was changed since it was repointed`,
  );
  expectSuccess(await stage.pulumi.up());
  expect(readPropertiesFiles()).toEqual([renderProperties(stage.new), renderProperties(stage.new)]);
  await expectMembersRegistered(stage.new);
  expect(await readAndClearServiceCallLog()).toEqual(["", "restart"]);
});

test("a rollback restores the connect string, and keeps lines that were added to the file since", async () => {
  writePropertiesFile("ck2", `${renderProperties(stage.new)}added=since\n`);
  configureStackWithGenericConsumer({ active: "source" });
  expectSuccess(await stage.pulumi.up());
  expect(readPropertiesFiles()).toEqual([
    renderProperties(stage.old),
    `${renderProperties(stage.old)}added=since\n`,
  ]);
  await expectMembersRegistered(stage.old);
  expect(await readAndClearServiceCallLog()).toEqual(["restart", "restart"]);
});

test("with stopDuringPause, every host is stopped before the data moves", async () => {
  configureStackWithGenericConsumer({}, { stopDuringPause: true });
  expectSuccess(await stage.pulumi.up());
  await expectMembersRegistered(stage.new);
  expect(await readAndClearServiceCallLog()).toEqual(["stop restart", "stop restart"]);
});
