import type { WrittenMigration } from "../../../core/migration/inputs/args";
import { readEnsemble } from "../../../providers/ensemble/change";
import { isIndependent, spareFinalizedTarget } from "../../../providers/ensemble/independence";
import { buildEnsembleInput } from "../zookeeper/samples";

test("a finalized migration spares its target, even if it names the members in another way", () => {
  const input = buildEnsembleInput();
  const stored = readEnsemble({ ...input, isIndependent: true });
  const [, second, third] = Object.values(input.hosts);
  const deleteMigrationTo = (target: object) => spareFinalizedTarget({ target } as WrittenMigration);

  deleteMigrationTo({ hosts: input.hosts, clientPort: 2182 });
  expect(isIndependent(stored)).toBe(true);
  deleteMigrationTo({ hosts: { a: third, b: second } });
  expect(isIndependent(stored)).toBe(false);
});
