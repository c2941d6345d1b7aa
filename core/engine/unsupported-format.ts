/** The single refusal for a journal or Pulumi state that another release wrote in a different format. */
import { defineProblem, type Problem } from "./errors";
import { JOURNAL_FORMAT } from "./stored-plan";

interface StoredFormat {
  readonly where: string;
  readonly found: string;
  readonly expected: string;
  /** The directory on the hosts that holds the journal. Unknown for Pulumi state. */
  readonly journalDirectory?: string;
}

export const unsupportedFormatProblem = defineProblem(
  "stored-format-unsupported",
  ({
    where,
    found,
    expected,
    journalDirectory = "the migration-* and ensemble-* directories",
  }: StoredFormat) => ({
    where,
    found: `${found}, written by another release of pulumi-zookeeper`,
    expected,
    fix:
      "Nothing was changed. If nobody on your team has used another release here, the entry is forged: keep this release, " +
      "and see SECURITY.md. Otherwise install the release that wrote it. To change releases, first use that release to finalize or " +
      "roll back the migration, and then to run pulumi destroy. (A stack with an ensemble but no migration must stay on its " +
      `release, because destroy would remove the ensemble.) Afterwards, move ${journalDirectory} out of ` +
      "/var/lib/pulumi-zookeeper on every host.",
  }),
);

export function unsupportedJournalProblem(
  { run, format }: { readonly run: string; readonly format: number },
  journalDirectory: string,
): Problem {
  return unsupportedFormatProblem({
    where: `${journalDirectory}/journal.jsonl`,
    found: `the run ${run} in journal format ${format}`,
    expected: `format ${JOURNAL_FORMAT}`,
    journalDirectory,
  });
}
