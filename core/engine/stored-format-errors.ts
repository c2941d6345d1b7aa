/** The refusals of a journal or a Pulumi state that this release cannot read. */
import { defineProblem, Refusal } from "./errors";

interface NewerFormat {
  readonly where: string;
  /** What has that format, such as `the run "r1"`. */
  readonly what: string;
  readonly format: number;
  readonly newest: number;
}

export function refuseNewerFormat(found: NewerFormat): never {
  throw new Refusal([newerFormatProblem(found)]);
}

const newerFormatProblem = defineProblem(
  "stored-format-unsupported",
  ({ where, what, format, newest }: NewerFormat) => ({
    where,
    message: `${what} has format ${format}, so a newer release of pulumi-zookeeper has written it. This release reads formats up to ${newest}.`,
    fix: `Nothing was changed. Install that release, or a later one. ${UNKNOWN_RELEASE_ADVICE}`,
  }),
);

/** Root on one host can write any line, and must not be able to talk the operator into another release. */
export const UNKNOWN_RELEASE_ADVICE =
  "If nobody on your team has used such a release here, the entry is forged: keep this release, and see SECURITY.md.";
