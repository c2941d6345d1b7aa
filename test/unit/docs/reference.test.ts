/** The files that are generated from the arguments' schemas are up to date. If not, run `npm run reference`. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type {
  ConsumerRepoint,
  Ensemble,
  Migration,
  ZooKeeperMonitoring,
} from "../../../components/arguments";
import { generateReferenceFiles } from "../../../scripts/reference/generate";
import type { EnsembleInput, MigrationInput, MonitoringInput, RepointInput } from "../inputs";

test.each(Object.entries(generateReferenceFiles()))(
  "%s is as `npm run reference` writes it",
  (file, text) => {
    expect(readFileSync(join(__dirname, "../../..", file), "utf8")).toBe(text);
  },
);

test("the generated TypeScript types are assignable to the schemas' input types", () => {
  // The real assertion is the type annotation below, which `npm run types` checks at compile time.
  const accepted: readonly [
    (written: Ensemble) => EnsembleInput,
    (written: Migration) => MigrationInput,
    (written: ConsumerRepoint) => RepointInput,
    (written: ZooKeeperMonitoring) => MonitoringInput,
  ] = [(written) => written, (written) => written, (written) => written, (written) => written];
  expect(accepted).toHaveLength(4);
});
