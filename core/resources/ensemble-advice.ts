/** Adapts the advice of a refused change of an ensemble to the migration or rollback that the same update asks for. Pure. */
import { MigrationError, type Problem } from "../engine/errors";
import { advise, advisesOtherHosts, OR, restore, setting, UP } from "../engine/remedy";

/** Adds to the refusal of a change that cannot be postponed that the rollback does not need that change. */
export function offerRollback(problems: readonly Problem[], edited: string): readonly Problem[] {
  const last = problems.at(-1);
  if (!last || last.remedies?.flat().some(({ kind }) => kind === "restore")) return problems;
  const own = { fix: last.fix, remedies: last.remedies ?? [[]] };
  const advice = advise`${own} ${OR}To roll back without this change, set ${restore(edited)} back, and run ${UP}.`;
  return [...problems.slice(0, -1), { ...last, ...advice }];
}

/** Extends the error of a failed member replacement with the advice that a rollback works without finishing it. */
export function offerRollbackAfterFailure(failure: MigrationError): MigrationError {
  const advice = advise`${"\n"}A rollback does not need that repair: ${UP} with ${setting("active", "source")} postpones the rest of this change.`;
  return new MigrationError(failure.code, failure.text, { cause: failure, advice });
}

/** A migration is refused while the members differ from `hosts`, so advice to change them must hold it back too. */
export function adviseSeparateUpdate(problems: readonly Problem[], migrates: boolean): Problem[] {
  return problems.map((problem) => {
    if (!migrates || !advisesOtherHosts(problem)) return problem;
    const [preferred = [], ...others] = problem.remedies ?? [];
    const own = { fix: problem.fix, remedies: [preferred] };
    const { fix, remedies } =
      advise`${own} Set ${setting("active", "source")} for that update, and migrate afterwards.`;
    return { ...problem, fix, remedies: [...remedies, ...others] };
  });
}
