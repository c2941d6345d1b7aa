/** Two shards of two ClickHouse replicas with paused writers. During the pause, disks turn read-only, or a host freezes. */
import { dirname } from "node:path";
import { METRIKA_XML, queryConnectedZooKeeper, waitForWritableTables } from "../../lab/clickhouse";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const MIGRATION_TIMEOUT_MS = 400_000;
/** SSH alone needs 40 s to give up a frozen host. The rest of this limit is for a loaded machine. */
const MAX_PAUSE_SECONDS = 25;
const CONFIG_DIR = dirname(METRIKA_XML);

/** The writers' commands leave these files on ck1. The pause lasts until the test has caused its fault. */
const PAUSED = "/var/tmp/paused";
const FAULT_BEGUN = "/var/tmp/fault-begun";
const RESUMED = "/var/tmp/resumed";
const WRITERS = {
  pause: [{ run: `touch ${PAUSED}; until [ -e ${FAULT_BEGUN} ]; do sleep 0.1; done`, on: "ck1" }],
  resume: [{ run: `date +%s >>${RESUMED}`, on: "ck1" }],
};

const stage = useStage({ hostCounts: { clickhouse: 4 } });

const runOn = (name: string, script: string) => stage.lab.host(name).exec(["sh", "-c", script]);
/** A lab's host has a PID namespace of its own. Its first process keeps running, and a process may have exited meanwhile. */
const signalPrograms = (name: string, signal: "STOP" | "CONT") =>
  runOn(
    name,
    `for pid in $(ps -eo pid=); do [ $pid = 1 ] || [ $pid = $$ ] || kill -${signal} $pid; done; true`,
  );
const readNumbers = (path: string) =>
  String(stage.lab.host("ck1").readFile(path)).trim().split("\n").map(Number);

/** @returns the output of `pulumi up` */
async function moveWithFault(active: string, beginFault: () => Promise<unknown>): Promise<string> {
  await runOn("ck1", `rm -f ${PAUSED} ${FAULT_BEGUN} ${RESUMED}`);
  stage.configure(
    (config) => {
      config["active"] = active;
      (config["consumers"] as { clickhouse: { writers: object } }).clickhouse.writers = WRITERS;
    },
    { rehearses: false },
  );
  const up = stage.pulumi.up();
  const observePause = async () => (stage.lab.host("ck1").readFile(PAUSED) ? undefined : "not paused");
  await Promise.race([pollUntil("the pause", observePause, MIGRATION_TIMEOUT_MS), up.then(expectSuccess)]);
  await beginFault();
  await runOn("ck1", `date +%s >${FAULT_BEGUN}`);
  const output = expectSuccess(await up);

  const resumptions = readNumbers(RESUMED);
  expect(resumptions).toHaveLength(1);
  expect(resumptions[0]! - readNumbers(FAULT_BEGUN)[0]!).toBeLessThan(MAX_PAUSE_SECONDS);
  return output;
}

async function expectConnectedTo(
  side: "old" | "new",
  { except = [] }: { except?: string[] } = {},
): Promise<void> {
  const servers = stage[side].map(({ address }) => `${address}:${ZK_CLIENT_PORT}`);
  for (const replica of stage.clickhouse.filter(({ name }) => !except.includes(name)))
    expect(servers).toContain(await queryConnectedZooKeeper(replica));
}

test("a migration defers the replicas whose disks turn read-only, and the next up repoints them once that is fixed", async () => {
  const output = await moveWithFault("target", () =>
    Promise.all([
      // On ck2 the file is a mount point, and so is written in place.
      runOn("ck2", `mount -o remount,bind,ro ${METRIKA_XML}`),
      runOn("ck3", `mount --bind ${CONFIG_DIR} ${CONFIG_DIR} && mount -o remount,bind,ro ${CONFIG_DIR}`),
    ]),
  );
  expect(output).toMatch(/ck2 cannot be repointed.*Read-only file system/);
  expect(output).toMatch(/ck3 cannot be repointed.*Read-only file system/);
  await expectConnectedTo("new", { except: ["ck2", "ck3"] });
  await waitForWritableTables(stage.clickhouse);

  await runOn("ck2", `mount -o remount,bind,rw ${METRIKA_XML}`);
  await runOn("ck3", `umount ${CONFIG_DIR}`);
  expectSuccess(await stage.pulumi.up());
  await expectConnectedTo("new");
});

test("a rollback does not wait for a host that freezes, and the next up repoints it once it runs again", async () => {
  const output = await moveWithFault("source", () => signalPrograms("ck4", "STOP"));
  expect(output).toMatch(/ck4:\s+deferred/);
  await expectConnectedTo("old", { except: ["ck4"] });

  await signalPrograms("ck4", "CONT");
  await waitForWritableTables(stage.clickhouse);
  expectSuccess(await stage.pulumi.up());
  await expectConnectedTo("old");
});
