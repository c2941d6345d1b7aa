/** The operator dies just after journaling the commit, and the hosts change before the next command. */
import { acceptPrintedLosses, runRecover, runPulumiPreview, runPulumiUp } from "./operator";
import { prepareCluster, SCENARIOS } from "./scenarios";
import type { ActiveSide } from "../../../core/engine/operation";
import { writeAsUndeclaredClient } from "./clients";
import {
  copyCluster,
  getClientAddresses,
  getMembers,
  readJournal,
  SERVER_CONFIG,
  type Cluster,
} from "./cluster";
import { applyEvent } from "./explorer/events";
import { endAllFaults } from "./faults";
import { listViolationsAfterSuccess } from "./invariants";

const OLD = ["zk-old1", "zk-old2", "zk-old3"];
const NEW = ["zk-new1", "zk-new2", "zk-new3"];

/** Follows the notice in version-2, as the person on call would to end the outage. */
function restartSourceAndWrite(cluster: Cluster, hosts = OLD): void {
  const before = cluster.acknowledged;
  applyEvent(cluster, { name: "enable", args: hosts });
  writeAsUndeclaredClient(cluster, getClientAddresses(cluster, "source"));
  expect(cluster.acknowledged).toBeGreaterThan(before);
}

describe.each(["live", "snapshot"])("a migration (%s) that was killed at its commit", (strategy) => {
  const scenario = SCENARIOS.find(({ title }) => title === `migration (${strategy})`)!;
  let beforeIntent: Cluster;
  let afterIntent: Cluster;

  beforeAll(async () => {
    const cluster = await prepareCluster(scenario);
    const atCrashPoint = () => {
      if (readJournal(cluster.servers[0]!).includes('"intent","step":"commit"'))
        afterIntent ??= copyCluster(cluster);
      else beforeIntent = copyCluster(cluster);
    };
    await runPulumiUp(cluster, { ...scenario, active: "target", atCrashPoint });
  });

  async function expectUpSucceeds(cluster: Cluster, active: ActiveSide): Promise<void> {
    const command = { ...scenario, active };
    expect(await runPulumiPreview(cluster, command)).toBeUndefined();
    expect((await runPulumiUp(cluster, command)) ?? listViolationsAfterSuccess(cluster, command)).toEqual([]);
  }

  test.each(["source", "target"] as const)(
    "keeps the writes of a restarted source, with active: %s",
    async (active) => {
      const cluster = copyCluster(afterIntent);
      restartSourceAndWrite(cluster);
      await expectUpSucceeds(cluster, active);
    },
  );

  test("is neither resumed nor undone while a target host cannot show that it is closed", async () => {
    const cluster = copyCluster(afterIntent);
    restartSourceAndWrite(cluster);
    applyEvent(cluster, { name: "cut-ssh", args: ["zk-new1"] });
    for (const run of [runPulumiPreview, runPulumiUp])
      expect(await run(cluster, { ...scenario, active: "source" })).toContain("[writes-after-pin]");
    applyEvent(cluster, { name: "disable", args: OLD });
    endAllFaults(cluster);
    await expectUpSucceeds(cluster, "source");
  });

  test("keeps the writes of a source that was restarted without a reboot, and is stopped and disabled again", async () => {
    const cluster = copyCluster(afterIntent);
    const members = getMembers(cluster, "source");
    const fences = members.map(({ fence }) => fence);
    restartSourceAndWrite(cluster);
    applyEvent(cluster, { name: "disable", args: OLD });
    // If the pin has killed the servers, they start without a reboot, so the fences keep their state.
    members.forEach((member, index) => (member.fence = fences[index]));
    applyEvent(cluster, { name: "cut-ssh", args: ["zk-new1"] });
    const command = { ...scenario, active: "target" as const };
    for (const run of [runPulumiUp, runRecover])
      expect(await run(cluster, command)).toEqual(expect.stringContaining("[writes-after-pin]"));
    endAllFaults(cluster);
    await expectUpSucceeds(cluster, "target");
  });

  test("is not withdrawn once a single target server is open, although no client has written there yet", async () => {
    const cluster = copyCluster(afterIntent);
    getMembers(cluster, "target")[0]!.portRule = undefined;
    applyEvent(cluster, { name: "enable", args: OLD });
    const lines: string[] = [];
    const log = (line: string) => lines.push(line);
    const failure = await runPulumiUp(cluster, { ...scenario, active: "source", log });
    expect([failure, lines.join()]).toEqual([expect.any(String), expect.not.stringContaining("withdrawn")]);
  });

  test("needs consent to resume while the hosts that may have later writes are off, which recover never has", async () => {
    const cluster = copyCluster(afterIntent);
    const hosts = OLD.slice(1);
    applyEvent(cluster, { name: "power-off", args: hosts });
    const command = { ...scenario, active: "target" as const };
    const refusal = await runPulumiPreview(cluster, command);
    expect(refusal).toEqual(expect.stringContaining("[pin-unconfirmed]"));
    const consenting = acceptPrintedLosses(command, refusal);
    expect(await runRecover(copyCluster(cluster), consenting)).toContain("[pin-unconfirmed]");
    expect(await runPulumiUp(copyCluster(cluster), consenting)).toBeUndefined();

    endAllFaults(cluster);
    restartSourceAndWrite(cluster, hosts);
    applyEvent(cluster, { name: "power-off", args: hosts });
    for (const run of [runPulumiPreview, runPulumiUp])
      expect(await run(cluster, command)).toContain("[pin-unconfirmed]");
    endAllFaults(cluster);
    await expectUpSucceeds(cluster, "target");
  });

  test("returns to the source without consent if the target died before it opened", async () => {
    const cluster = copyCluster(afterIntent);
    for (const name of ["break", "wipe"] as const) applyEvent(cluster, { name, args: NEW });
    await expectUpSucceeds(cluster, "source");
  });

  test("does not open an emptied target without consent, while a host cannot show that it is closed", async () => {
    const cluster = copyCluster(afterIntent);
    applyEvent(cluster, { name: "wipe", args: NEW });
    applyEvent(cluster, { name: "cut-ssh", args: ["zk-new1"] });
    const command = { ...scenario, active: "target" as const };
    const refusal = await runPulumiUp(cluster, command);
    expect(refusal).toContain("[destination-lost-data]");
    expect(await runRecover(cluster, command)).toContain("[destination-lost-data]");
    expect(getMembers(cluster, "target").filter(({ portRule }) => !portRule)).toEqual([]);

    const accepted = copyCluster(cluster);
    await runPulumiUp(accepted, acceptPrintedLosses(command, refusal));
    expect(getMembers(accepted, "target").filter(({ portRule }) => !portRule)).not.toEqual([]);

    endAllFaults(cluster);
    await expectUpSucceeds(cluster, "source");
  });

  describe("whose target has lost its data, and stays stopped", () => {
    const command = { ...scenario, active: "target" as const };
    function wipeStoppedTarget(): Cluster {
      const cluster = copyCluster(afterIntent);
      for (const name of ["break", "wipe"] as const) applyEvent(cluster, { name, args: NEW });
      for (const member of getMembers(cluster, "target")) member.isBroken = false;
      return cluster;
    }

    test("is withdrawn, so that the data is copied again", async () => {
      await expectUpSucceeds(wipeStoppedTarget(), "target");
    });

    test("needs consent while a host cannot show that it is closed", async () => {
      const cluster = wipeStoppedTarget();
      applyEvent(cluster, { name: "cut-ssh", args: ["zk-new1"] });
      expect(await runPulumiUp(cluster, command)).toEqual(expect.stringContaining("[destination-lost-data]"));
      endAllFaults(cluster);
      await expectUpSucceeds(cluster, "target");
    });
  });

  test("stays undone when the only host with the commit's intent returns", async () => {
    const cluster = copyCluster(beforeIntent);
    const index = cluster.servers.findIndex(({ name }) => name === "zk-new1");
    Object.assign(cluster.servers[index]!, copyCluster(afterIntent).servers[index]);
    applyEvent(cluster, { name: "power-off", args: ["zk-new1"] });
    await expectUpSucceeds(cluster, "source");
    writeAsUndeclaredClient(cluster, getClientAddresses(cluster, "source"));
    endAllFaults(cluster);
    const lines: string[] = [];
    const failure = await runPulumiUp(cluster, {
      ...scenario,
      active: "source",
      log: (line) => lines.push(line),
    });
    expect([
      failure,
      ...cluster.violations,
      ...lines.filter((line) => /resuming|unavailable/.test(line)),
    ]).toEqual([undefined]);
  });
});

describe("with weighted votes, a commit is not resumed while a single server cannot confirm its pin", () => {
  const scenario = SCENARIOS.find(({ title }) => title === "migration (live)")!;
  const command = { ...scenario, active: "target" as const };
  let killed: Cluster;

  beforeAll(async () => {
    const cluster = await prepareCluster(scenario);
    for (const { disk } of getMembers(cluster, "source"))
      disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\ngroup.1=1:2:3\nweight.3=3`);
    const atCrashPoint = () => {
      if (readJournal(cluster.servers[0]!).includes('"intent","step":"commit"'))
        killed ??= copyCluster(cluster);
    };
    await runPulumiUp(cluster, { ...command, atCrashPoint });
    applyEvent(killed, { name: "power-off", args: ["zk-old3"] });
  });

  test("if the target has its data", async () => {
    expect(await runPulumiUp(copyCluster(killed), command)).toContain("[pin-unconfirmed]");
  });

  test("but is once that host has rebooted, with its server still disabled", async () => {
    const cluster = copyCluster(killed);
    endAllFaults(cluster);
    expect(await runRecover(copyCluster(cluster), command)).toBeUndefined();
    expect((await runPulumiUp(cluster, command)) ?? listViolationsAfterSuccess(cluster, command)).toEqual([]);
  });

  test("if the target has lost its data, and cannot show that it has never opened", async () => {
    const cluster = copyCluster(killed);
    applyEvent(cluster, { name: "wipe", args: NEW });
    applyEvent(cluster, { name: "cut-ssh", args: ["zk-new1"] });
    expect(await runPulumiUp(cluster, command)).toContain("[pin-unconfirmed]");
  });
});
