/** A lab for a live move without consumers, whose clients belong to nobody. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { labArguments, type Arguments } from "../lab/arguments";
import { bootLab, type Lab } from "../lab/lab";
import type { Role } from "../lab/layout";
import { heapFor } from "../lab/old-zookeeper";

/** If it is 1, Linux only compares priorities within a session, and every server has its own. */
const AUTOGROUPS = "/proc/sys/kernel/sched_autogroup_enabled";

export async function withLiveLab<T>(
  znodes: number,
  act: (lab: Lab, args: Arguments) => Promise<T>,
): Promise<T> {
  const autogroups = existsSync(AUTOGROUPS) ? readFileSync(AUTOGROUPS, "utf8") : undefined;
  const lab = await bootLab({
    scenario: "zookeeper",
    znodes,
    sourceSettings: ["snapCount=100000"],
    replace: true,
  });
  try {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, "0");
    const args = { ...labArguments(lab.inventory), strategy: "live", acceptForeignClients: true };
    const jvm = { ...(args.target["jvm"] as object), maxHeap: heapFor(znodes) };
    Object.assign(args.target, { startsWithData: true, metrics: false, jvm });
    return await act(lab, args);
  } finally {
    if (autogroups !== undefined) writeFileSync(AUTOGROUPS, autogroups);
    await lab.down();
  }
}

/**
 * Servers on hosts of their own do not share a processor. Here all do, and three that load a million znodes would slow
 * down the one that clients use. So the other ensemble, and all that is started there later, only gets what is left.
 */
export async function letServe(lab: Lab, role: Role): Promise<void> {
  for (const { name, role: its } of lab.specs) {
    const nice = its === role ? 0 : 19;
    await lab.host(name).exec(["sh", "-c", `renice -n ${nice} -p $(ps -e -o pid=)`]);
  }
}
