/** The files that are generated from the arguments' schemas are up to date. If not, run `npm run reference`. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { ConsumerRepoint, Ensemble, Host, Migration, Monitoring } from "../../../components/arguments";
import { generateReferenceFiles } from "../../../scripts/reference/generate";
import type { EnsembleInput, MigrationInput, MonitoringInput, RepointInput } from "../inputs";

test.each(Object.entries(generateReferenceFiles()))(
  "%s is as `npm run reference` writes it",
  (file, text) => {
    expect(readFileSync(join(__dirname, "../../..", file), "utf8")).toBe(text);
  },
);

/** `T` as a schema sees it, after `expandHostLists`. */
type Expanded<T> = T extends object
  ? {
      [K in keyof T]: Expanded<
        Readonly<Record<string, Host>> | readonly string[] extends T[K]
          ? Exclude<T[K], readonly string[] | string>
          : T[K]
      >;
    }
  : T;

test("the generated TypeScript types are assignable to the schemas' input types", () => {
  // The real assertion is the type annotation below, which `npm run types` checks at compile time.
  const accepted: readonly [
    (written: Expanded<Ensemble>) => EnsembleInput,
    (written: Expanded<Migration>) => MigrationInput,
    (written: Expanded<ConsumerRepoint>) => RepointInput,
    (written: Expanded<Monitoring & { readonly migration: Migration }>) => MonitoringInput,
  ] = [(written) => written, (written) => written, (written) => written, (written) => written];
  expect(accepted).toHaveLength(4);
});
