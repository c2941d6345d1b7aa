/** Adapts the advice of a refused change of an ensemble to the rollback that the same update asks for. Pure. */
import type { Problem } from "../../core/engine/errors";
import { advise, OR, UP } from "../../core/engine/remedy";
import { restoreArgument } from "../../core/migration/state/allowed-operations";

/** Adds to the refusal of a change that cannot be postponed that the rollback does not need that change. */
export function offerRollback(problems: readonly Problem[], edited: string): readonly Problem[] {
  const last = problems.at(-1);
  if (!last || last.remedies?.flat().some(({ kind }) => kind === "restore")) return problems;
  const own = { fix: last.fix, remedies: last.remedies ?? [[]] };
  const advice = advise`${own} ${OR}To roll back without this change, set ${restoreArgument(edited)} back, and run ${UP}.`;
  return [...problems.slice(0, -1), { ...last, ...advice }];
}
