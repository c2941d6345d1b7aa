/**
 * The path of a new user on one of the lab's source layouts: `init`, preview, `up`, a reboot of an old host, and
 * `destroy`. A client writes throughout, and must lose nothing.
 */
import { readFileSync } from "node:fs";
import type { Load } from "../../lab/load/process";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import type { SourceLayoutName } from "../../lab/source-layouts";
import { buildInitOptions, STACK_CONFIG } from "../../lab/stack-config";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "./expect";
import { useStage, type Stage, type StageOptions } from "./stage";

export interface LayoutExpectations {
  /** Matches the stack file that `init` writes. */
  readonly stackFile: RegExp;
  /** Each matches the preview's output or its plan, in which every run of white space is a single space. */
  readonly preview: readonly RegExp[];
  /** Whether the neighbouring service starts at boot. @default true */
  readonly startsAtBoot?: boolean;
  /** Whether the old hosts can forward. If not, the client is repointed by hand after each move. @default true */
  readonly forwards?: boolean;
  /** Runs after the reboot, right before the rollback. */
  readonly beforeRollback?: (stage: Stage) => Promise<void>;
}

/** Registers the tests, each of which continues from the state that the previous one left. */
export function testLayoutRoundTrip(
  options: StageOptions & { readonly layout: SourceLayoutName },
  { stackFile, preview, startsAtBoot = true, forwards = true, beforeRollback }: LayoutExpectations,
): void {
  const stage = useStage({ scenario: "zookeeper", znodes: 50, ...options });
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

  test("init needs no answers, and the preview passes", async () => {
    neighbourPids = await listNeighbourPids();
    for (const pid of neighbourPids) expect(pid).toMatch(/^\d+$/);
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
    load = await stage.startLoad({ inserts: 0 });

    const output = `${expectSuccess(await stage.pulumi.preview())} ${await stage.readPlan()}`.replace(
      /\s+/g,
      " ",
    );
    for (const pattern of preview) expect(output).toMatch(pattern);
  });

  test("pulumi up loses no write and interrupts no other service", async () => {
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
      return neighbourPids[1] !== "" || !startsAtBoot ? undefined : "the neighbour does not run";
    });
    await beforeRollback?.(stage);

    expectSuccess(await stage.pulumi.destroy());

    await waitForLabQuorum(stage.old);
    for (const host of stage.new) expect(await queryServerMode(host)).toContain("ECONNREFUSED");
    await repointLoad("old");
    await stage.expectNoWritesLost("old");
    expect(await listNeighbourPids()).toEqual(neighbourPids);
    const users = await Promise.all(stage.old.map(({ name }) => runOnHost(name, "ps -o user= -C java")));
    expect(users.includes("root")).toBe(options.layout === "docker");
  });
}
