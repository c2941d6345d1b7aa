/**
 * Migrates live under load with one of three source hosts dead, switches that host on again, and rolls back. Each test
 * continues from the state that the previous test left.
 */
import type { HostSpec } from "../../lab/layout";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { waitForWritableTables } from "../../lab/clickhouse";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { buildInitOptions } from "../../lab/stack-config";
import { pollUntil } from "../../lab/wait";
import { createZnodes, readTree } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const DEAD = "zk-old2";

const stage = useStage({ znodes: 200, systemd: true });

let dead: HostSpec;
beforeAll(async () => {
  dead = stage.lab.host(DEAD).spec;
  await stage.lab.host(DEAD).kill();
  await waitForLabQuorum(stage.old.filter(({ name }) => name !== DEAD));
  await waitForWritableTables(stage.clickhouse);
});

function configureWithLostMember(active: "source" | "target"): void {
  stage.configure(
    (config) => {
      const source = config["source"] as { hosts: Record<string, unknown> };
      delete source.hosts[DEAD];
      Object.assign(config, { active, source: { ...source, lost: { [DEAD]: dead.address } } });
    },
    { withLoad: true },
  );
}

function waitForMode(pattern: RegExp): Promise<void> {
  return pollUntil(
    `${DEAD} answers ${pattern}`,
    async () => {
      const mode = await queryServerMode(dead);
      return pattern.test(mode) ? undefined : mode;
    },
    120_000,
  );
}

test("init offers to declare the dead member lost, and the preview says what that means", async () => {
  stage.pulumi.configure({ reports: undefined });
  const options = [...buildInitOptions(stage.lab.inventory), "--accept-host-keys"];
  const answer = `source.lost=${dead.address}`;
  expect(await stage.runCli("init", ...options)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(answer),
  });
  expect(await stage.runCli("init", ...options, "--set", answer)).toMatchObject({
    stderr: expect.not.stringContaining("[init-"),
    code: 0,
    stdout: expect.stringContaining("on zk-old1, zk-old3; lost: "),
  });
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));
  const preview = expectSuccess(await stage.pulumi.preview());
  console.log(preview);
  expect(preview).toMatch(/replicated live[^]*declared lost[^]*a rollback is by snapshot/);
});

test("the migration is live, and loses no acknowledged write", async () => {
  configureWithLostMember("target");
  await stage.startLoad();
  const output = expectSuccess(await stage.pulumi.up());
  expect(output).toMatch(/replicate from zk-old\d until caught up/);
  console.log(/DONE.*/.exec(output)?.[0]);
  await stage.expectNoWritesLost("new");
});

test("the host comes back and finds no quorum, even after another old host has rebooted", async () => {
  await stage.lab.host(DEAD).start();
  await stage.lab.host("zk-old1").kill();
  await stage.lab.host("zk-old1").start();
  await waitForMode(/not currently serving/);
  await stage.expectNoWritesLost("new");
  await pollUntil("status finds nothing once zk-old1 forwards again", async () => {
    const { code, stdout } = await stage.runCli("status");
    return code === 0 ? undefined : stdout;
  });
  expect(await queryServerMode(dead)).toMatch(/not currently serving/);
});

test("the rollback restores the other members, and the returned member syncs from them", async () => {
  await createZnodes(stage.lab.inventory.new, "/written-on-target", 3);
  const written = await readTree(stage.lab.inventory.new, "/written-on-target");
  configureWithLostMember("source");
  expectSuccess(await stage.pulumi.up());
  await stage.expectNoWritesLost("old");
  await waitForMode(/^follower$/);
  expect(await readTree(`${dead.address}:${ZK_CLIENT_PORT}`, "/written-on-target")).toEqual(written);
});
