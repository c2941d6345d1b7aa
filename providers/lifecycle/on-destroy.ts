/**
 * What deleting a migration would do, in one line. Pulumi calls no provider when it previews a deletion, so this text has to be
 * stored beforehand. It does not depend on the active side, because an interrupted `up` stores nothing.
 */
export const ROLLS_BACK = "would ROLL BACK if the target is active, and PAUSE WRITES";
export const ON_DESTROY_FINALIZED = "pulumi destroy would touch no host: it is finalized";

/** @param consumers their names */
export function describeDestroy(consumers: readonly string[]): string {
  const affected = consumers.length > 0 ? `${consumers.join(", ")} and any other client` : "its clients";
  return `pulumi destroy ${ROLLS_BACK} of ${affected}, as the migration did`;
}
