/** The steps and checks of a stack that an earlier release has begun, and that this checkout continues. */
import { setTimeout as sleep } from "node:timers/promises";
import type { MigrationStatus } from "../../../core/operations/migration/status/result";
import { FORWARDED_CLIENT_MEMORY_MS, type HostSpec } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { findForwardingLeftovers } from "../harness/forwarding-leftovers";
import type { Stage } from "../harness/stage";

/** The proxy's keeper, the units of the forwarding and of the fence's watchdogs, and the suspension of expiry. */
const LIST_BACKGROUND_WORK_SCRIPT = `
pgrep -af 'pulumi-zookeepe[r]/'
systemctl list-units --all --plain --no-legend 'pulumi-zookeepe[r]-*'
find /etc/systemd/system /run/systemd/system -name 'pulumi-zookeepe[r]-*'`;

/** Returns the version or commit in `PULUMI_ZOOKEEPER_RELEASE`, or else the default. */
export function chooseRelease(defaultVersion: string): string {
  return process.env.PULUMI_ZOOKEEPER_RELEASE || defaultVersion;
}

export async function expectStatusOk(stage: Stage, expected: Partial<MigrationStatus>): Promise<void> {
  const { code, stdout, stderr } = await stage.runCli("status", "--json");
  if (code !== 0) throw new Error(`status ended with ${code}:\n${stdout}${stderr}`);
  expect(JSON.parse(stdout)).toMatchObject({ level: "ok", findings: [], ...expected });
}

/** Waits until no client of an old address blocks finalizing. */
export async function waitForForwardedClients(stage: Stage): Promise<void> {
  const observe = async () => {
    const { stdout } = await stage.runCli("status");
    if (!/^Forwarded +(?!nobody)\S/m.test(stdout)) return undefined;
    // Each status costs seconds of CPU time.
    await sleep(FORWARDED_CLIENT_MEMORY_MS / 6);
    return stdout;
  };
  await pollUntil("no client is forwarded", observe, 3 * FORWARDED_CLIENT_MEMORY_MS);
}

/** Lists what runs or is set up on these hosts in the package's name, each line after its host's name. */
export async function listLeftovers({ lab }: Stage, hosts: readonly HostSpec[]): Promise<string[]> {
  const lines = await findForwardingLeftovers(lab);
  for (const { name } of hosts) {
    const output = await runOrThrow(
      lab.host(name).buildNsenterCommand(["sh", "-c", LIST_BACKGROUND_WORK_SCRIPT]),
    );
    lines.push(...output.split("\n").flatMap((line) => (line === "" ? [] : `${name}: ${line}`)));
  }
  return lines.filter((line) => hosts.some(({ name }) => line.startsWith(`${name}: `)));
}

/** Expects that only the target's servers run, and that no host forwards or runs anything else of the package. */
export async function expectFinalized(stage: Stage): Promise<void> {
  await expectStatusOk(stage, { active: "target", finalized: true });
  for (const { name } of stage.old)
    expect([name, (await stage.lab.host(name).exec(["pgrep", "-a", "java"])).stdout]).toEqual([name, ""]);
  expect(await listLeftovers(stage, stage.lab.specs)).toEqual([]);
}
