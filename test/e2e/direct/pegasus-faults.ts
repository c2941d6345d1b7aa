/** Faults that hit Pegasus hosts, or the hosts of its ensembles, during a move. */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { untilQuorum } from "../../lab/old-zookeeper";
import { cutOffFromOperator, reconnectToOperator } from "./faults";
import type { Method, PegasusScene } from "./pegasus";

const META_AT_BOOT = "/etc/lab/boot.d/pegasus.disabled";

/**
 * For each fault, `begin` injects it and `end` repairs the host.
 * @param getScene called when a fault is injected
 */
export function faultsOf(scene: () => PegasusScene) {
  const losePower = (name: string) => scene().lab.host(name).kill();
  const reboot = async (name: string) => {
    await losePower(name);
    await scene().lab.host(name).start();
  };
  return {
    "loses its power": {
      begin: losePower,
      end: async (name: string) => {
        const { lab, scene: direct } = scene();
        await lab.host(name).start();
        // The provider waits for meta servers by itself, but the test has to wait for a ZooKeeper server to rejoin.
        for (const ensemble of [lab.oldEnsemble, direct.newEnsemble])
          if (ensemble.some((server) => server.name === name)) await untilQuorum(ensemble);
      },
    },
    reboots: { begin: reboot, end: async () => undefined },
    "reboots without its meta": {
      begin: async (name: string) => {
        await scene().scene.on(name, `touch ${META_AT_BOOT}`);
        await reboot(name);
      },
      end: (name: string) => scene().scene.on(name, `rm ${META_AT_BOOT}`),
    },
    "is cut off from the operator": {
      begin: (name: string) => cutOffFromOperator(scene().scene, name),
      end: (name: string) => reconnectToOperator(scene().scene, name),
    },
  };
}

/** Builds arguments with a short health timeout, because waiting for a dead host to become healthy tests nothing. */
export function impatient(pegasus: PegasusScene, method: Method, active: ActiveSide): MigrationArgs {
  return { ...pegasus.args(method, (consumer) => (consumer["healthTimeoutSeconds"] = 30)), active };
}
