/**
 * Alternates between a fault in a migration and a fault in a rollback. Few moves are then needed only to set up a test,
 * and each direction has to cope with what the previous fault left behind.
 */
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import type { SceneStrategy } from "../direct/scene";
import { BROKEN_TARGET_FAULTS } from "./broken-target";
import { DEAD_HOST_ROLLBACK_FAULTS, DEAD_HOST_MIGRATION_FAULTS } from "./dead-host";
import { MIGRATION_FAULTS } from "./migration-faults";
import { useFaultScene, type FaultScenarios } from "./scene";

const ALL_FAULTS: Readonly<Record<"migration" | "rollback", FaultScenarios>> = {
  migration: { ...DEAD_HOST_MIGRATION_FAULTS, ...MIGRATION_FAULTS },
  rollback: { ...BROKEN_TARGET_FAULTS, ...DEAD_HOST_ROLLBACK_FAULTS },
};

export function registerRoundTripFaultTests(strategy: SceneStrategy, faults = ALL_FAULTS): void {
  const migrationFaults = Object.entries(faults.migration);
  const rollbackFaults = Object.entries(faults.rollback);
  const getScene = useFaultScene(strategy);
  afterEach(() => Promise.all(getScene().lab.specs.map(({ name }) => getScene().lab.host(name).start())));

  for (let round = 0; round < Math.max(migrationFaults.length, rollbackFaults.length); round++) {
    for (const [name, fault] of migrationFaults.slice(round, round + 1)) {
      test(`migration: ${name}`, async () => {
        const scene = getScene();
        await scene.ensureActiveSide("source");
        await waitForLabQuorum(scene.lab.oldEnsemble);
        await fault(scene);
      });
    }
    for (const [name, fault] of rollbackFaults.slice(round, round + 1)) {
      test(`rollback: ${name}`, async () => {
        const scene = getScene();
        await scene.ensureActiveSide("target");
        await scene.createZnodesOnTarget(`/since-${round}`);
        await fault(scene);
      });
    }
  }
}
