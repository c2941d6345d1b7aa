/** Faults that hit Pegasus hosts, or the hosts of its ensembles, during a move. */
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { cutOffFromOperator, reconnectToOperator } from "./faults";
import type { PegasusMethod, PegasusScene } from "./pegasus";

const DISABLE_META_AT_BOOT_FILE = "/etc/lab/boot.d/pegasus.disabled";

/**
 * Returns the faults by name. A fault's `begin` injects it into a host, and its `end` repairs that host.
 * @param getScene called when a fault is injected
 */
export function createPegasusFaults(getScene: () => PegasusScene) {
  const cutPower = (name: string) => getScene().lab.host(name).kill();
  const reboot = async (name: string) => {
    await cutPower(name);
    await getScene().lab.host(name).start();
  };
  return {
    "loses its power": {
      begin: cutPower,
      end: async (name: string) => {
        const { lab, scene: direct } = getScene();
        await lab.host(name).start();
        // The provider waits for meta servers by itself, but the test has to wait for a ZooKeeper server to rejoin.
        for (const ensemble of [lab.oldEnsemble, direct.newEnsemble])
          if (ensemble.some((server) => server.name === name)) await waitForLabQuorum(ensemble);
      },
    },
    reboots: { begin: reboot, end: async () => undefined },
    "reboots without its meta": {
      begin: async (name: string) => {
        await getScene().scene.runOnHost(name, `touch ${DISABLE_META_AT_BOOT_FILE}`);
        await reboot(name);
      },
      end: (name: string) => getScene().scene.runOnHost(name, `rm ${DISABLE_META_AT_BOOT_FILE}`),
    },
    "is cut off from the operator": {
      begin: (name: string) => cutOffFromOperator(getScene().scene, name),
      end: (name: string) => reconnectToOperator(getScene().scene, name),
    },
  };
}

/** Builds arguments with a short health timeout, because waiting for a dead host to become healthy tests nothing. */
export function buildShortTimeoutArgs(
  pegasus: PegasusScene,
  method: PegasusMethod,
  active: ActiveSide,
): MigrationArgs {
  return { ...pegasus.buildArgs(method, (consumer) => (consumer["healthTimeoutSeconds"] = 30)), active };
}
