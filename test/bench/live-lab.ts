/** A lab for a live move without consumers, where all clients are undeclared. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { buildLabArguments, type Arguments } from "../lab/arguments";
import { PUBLISHED_PROCEDURE_VERSION } from "../lab/assets";
import { bootLab, type Lab, type LabOptions } from "../lab/lab";
import type { Role } from "../lab/layout";
import { chooseHeapSize } from "../lab/old-zookeeper";

/**
 * The sysctl that must be 0 for `renice` to work across servers. If it is 1, Linux compares nice values only within a
 * session, and each server runs in its own session.
 */
const AUTOGROUPS = "/proc/sys/kernel/sched_autogroup_enabled";

/** With more, the preview demands a higher `initLimit`. */
const ZNODES_WITHIN_INIT_LIMIT = 4_000_000;

export async function withLiveLab<T>(
  znodes: number,
  action: (lab: Lab, args: Arguments) => Promise<T>,
  { oldHosts, sourceVersion }: Pick<LabOptions, "oldHosts" | "sourceVersion"> = {},
): Promise<T> {
  const autogroups = existsSync(AUTOGROUPS) ? readFileSync(AUTOGROUPS, "utf8") : undefined;
  const lab = await bootLab({
    scenario: "zookeeper",
    znodes,
    startsFromSnapshot: true,
    sourceSettings: ["snapCount=100000"],
    oldHosts,
    sourceVersion,
    targetVersion: PUBLISHED_PROCEDURE_VERSION,
    replace: true,
  });
  try {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, "0");
    const args = { ...buildLabArguments(lab.inventory), strategy: "live", acceptForeignClients: true };
    const jvm = { ...(args.target["jvm"] as object), maxHeap: chooseHeapSize(znodes) };
    Object.assign(args.target, { startsWithData: true, metrics: false, jvm });
    if (znodes > ZNODES_WITHIN_INIT_LIMIT) args.target["initLimit"] = 60;
    return await action(lab, args);
  } finally {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, autogroups);
    await lab.down();
  }
}

/**
 * Gives the hosts of `role` priority on the CPU. All lab hosts share this machine's cores, so three servers that load a
 * million znodes would otherwise slow down the ensemble that clients use. Processes that start later inherit the
 * priority.
 */
export async function prioritizeRole(lab: Lab, role: Role): Promise<void> {
  for (const { name, role: hostRole } of lab.specs) {
    const nice = hostRole === role ? 0 : 19;
    await lab.host(name).exec(["sh", "-c", `renice -n ${nice} -p $(ps -e -o pid=)`]);
  }
}
