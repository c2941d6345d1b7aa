/** Monitoring arguments for tests: a ZooKeeper 3.4 ensemble that exports metrics through a text file, and a 3.7.1 ensemble. */
import type { MonitoringArgs } from "../../../core/monitoring/args";

export const BOTH_SIDES: MonitoringArgs = {
  old: {
    ensemble: "zk-old",
    servers: { old1: "10.77.0.11", old2: "10.77.0.12" },
    role: "serving",
    metrics: { kind: "textfile" },
  },
  new: {
    ensemble: "zk-new",
    servers: { zk1: "10.77.0.21", zk2: "fd00::22" },
    role: "idle",
    metrics: { kind: "prometheus" },
  },
  onCall: [{ name: "Ada", contact: "+44 20 7946 0000" }, { name: "Grace" }],
};
