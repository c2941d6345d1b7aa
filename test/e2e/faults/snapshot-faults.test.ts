/**
 * The faults that reach what only a move by snapshot has: its freeze, the copy of the log's tail from one donor, and a
 * destination that starts in the pause. The files in extended/ repeat all other faults with this strategy.
 */
import { DEAD_HOST_MIGRATION_FAULTS, DEAD_HOST_ROLLBACK_FAULTS } from "./dead-host";
import { MIGRATION_FAULTS } from "./migration-faults";
import { registerRoundTripFaultTests } from "./round-trip";
import type { FaultScenarios } from "./scene";

registerRoundTripFaultTests("snapshot", {
  migration: {
    ...DEAD_HOST_MIGRATION_FAULTS,
    ...selectFaults(MIGRATION_FAULTS, [
      "a target server is cut off from its peers",
      "the source's leader loses leadership",
      "a byte of a server's snapshot is flipped",
    ]),
  },
  rollback: selectFaults(DEAD_HOST_ROLLBACK_FAULTS, [
    "if the leader dies during the fence",
    "if a follower misses the commit",
    "if the donor dies after the copy",
    "if the whole target dies after the copy",
  ]),
});

function selectFaults(faults: FaultScenarios, titlePrefixes: readonly string[]): FaultScenarios {
  return Object.fromEntries(
    titlePrefixes.map((prefix) => {
      const entry = Object.entries(faults).find(([title]) => title.startsWith(prefix));
      if (!entry) throw new Error(`no fault begins with "${prefix}"`);
      return entry;
    }),
  );
}
