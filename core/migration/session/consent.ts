/**
 * Limits `acceptDataLoss` and `acceptEmptyMajority` to one operation, so that a setting which is left in the
 * configuration does not apply to a later loss.
 *
 * A consent is spent when an operation succeeds with it, and is ignored from then on. A killed or failed operation spends
 * nothing, so it can be repeated, unless the loss has grown meanwhile (`consent-scope.ts`).
 *
 * Setting it again is a new consent once an operation has run without the setting, or a preview without it has described
 * a loss, because a refused `pulumi up` ends in its preview. These entries belong to no run, so they are appended without
 * the lock.
 */
import { defineProblem, formatProblem, MigrationError, Refusal, type Problem } from "../../engine/errors";
import type { ConsentScope, Entry, JournalStore } from "../../engine/journal";
import { advise, unset, UP_WITH_REFRESH } from "../../engine/remedy";
import type { Consent, MigrationArgs } from "../state/args";

const CONSENT_RUN_ID = "consents";

/** Lists the consents in the configuration, whether or not they are spent. */
export function listConfiguredConsents(args: MigrationArgs): Consent[] {
  const consents = new Set(args.spentConsents);
  if (args.acceptDataLoss) consents.add("acceptDataLoss");
  for (const side of ["source", "target"] as const)
    if (args[side].acceptEmptyMajority) consents.add(`${side}.acceptEmptyMajority`);
  return [...consents];
}

/** @param spent @default every consent in the arguments */
export function ignoreConsents(
  args: MigrationArgs,
  spent: readonly string[] = listConfiguredConsents(args),
): MigrationArgs {
  const spentConsents = listConfiguredConsents(args).filter((consent) => spent.includes(consent));
  if (spentConsents.length === 0) return args;
  return { ...args, spentConsents, acceptDataLoss: args.acceptDataLoss && !spent.includes("acceptDataLoss") };
}

interface ConsentRecordOptions {
  /** The consents that count as spent if the journal has no record. @default none */
  readonly presumed?: readonly Consent[];
  /** The consent whose removal from the configuration also clears the recorded {@link ConsentScope}. @default acceptDataLoss */
  readonly scoped?: Consent;
}

/** The spent consents in one journal. */
export class ConsentRecord {
  readonly spent: readonly string[];
  readonly scope?: ConsentScope;
  private readonly scoped: Consent;
  private readonly nextSeq: number;

  constructor(
    private readonly store: JournalStore,
    entries: readonly Entry[],
    { presumed = [], scoped = "acceptDataLoss" }: ConsentRecordOptions = {},
  ) {
    this.scoped = scoped;
    const [last] = entries.filter((entry) => entry.event === "consents").sort((a, b) => b.seq - a.seq);
    this.spent = last?.spent ?? presumed;
    this.scope = last?.scope;
    this.nextSeq = (last?.seq ?? -1) + 1;
  }

  /** Lists the spent consents, and the one that an unfinished operation has used. */
  listUsed(): string[] {
    return [...this.spent, ...(this.scope ? [this.scoped] : [])];
  }

  /**
   * Call this before an operation can be refused.
   * @param scope @default the recorded scope
   */
  forgetRemoved(configured: readonly string[], scope = this.scope): Promise<void> {
    return this.spend(
      this.spent.filter((consent) => configured.includes(consent)),
      configured.includes(this.scoped) ? scope : undefined,
    );
  }

  /**
   * For a preview, which may be of a configuration that is never applied: forgets only the removed consents for which its
   * text asks.
   */
  renewRequested(configured: readonly Consent[], shown: string): Promise<void> {
    const unrequested = [...this.spent, "acceptDataLoss"].filter((consent) => !isRequested(consent, shown));
    return this.forgetRemoved([...configured, ...unrequested]);
  }

  /** Replaces the record. Writes nothing unless it changes. */
  async spend(spent: readonly string[], scope?: ConsentScope): Promise<void> {
    const isSame =
      spent.length === this.spent.length && spent.every((consent) => this.spent.includes(consent));
    if (isSame && scope === this.scope) return;
    const position = { run: CONSENT_RUN_ID, seq: this.nextSeq, at: new Date().toISOString() };
    await this.store.append([{ ...position, event: "consents", spent, scope }]);
  }
}

/** Adds an explanation to problems that ask for a consent which is set, but spent. */
export function explainSpentConsents(
  problems: readonly Problem[],
  spent: readonly Consent[] = [],
): Problem[] {
  return [...problems, ...listSpentConsentProblems(problems.map(formatProblem).join("\n"), spent)];
}

/** Like {@link explainSpentConsents}, for an error. */
export function explainSpentConsentsInError(error: unknown, spent: readonly Consent[] = []): unknown {
  if (!(error instanceof MigrationError)) return error;
  const added = listSpentConsentProblems(error.message, spent);
  if (added.length === 0) return error;
  if (error instanceof Refusal) return new Refusal([...error.problems, ...added]);
  error.message = [error.message, ...added.map(formatProblem)].join("\n");
  return error;
}

function listSpentConsentProblems(text: string, spent: readonly Consent[]): Problem[] {
  return spent
    .filter((consent) => isRequested(consent, text))
    .map(consentSpentProblem)
    .filter((problem) => !text.includes(formatProblem(problem)));
}

function isRequested(consent: string, text: string): boolean {
  return text.includes(`${consent}: true`);
}

const consentSpentProblem = defineProblem("consent-spent", (consent: Consent) => ({
  where: consent,
  found: "true, left from an earlier pulumi up",
  expected: "a new consent for each loss",
  ...advise`Remove ${unset(consent, "the setting")}, and run ${UP_WITH_REFRESH} to see what would be lost now. To accept
    that, set it again and repeat the command.`,
}));
