/**
 * What deleting a migration does, in one line. Pulumi calls no provider when it previews a deletion, so this text has to be
 * stored beforehand. It does not depend on the active side, because an interrupted `up` stores nothing.
 */
export const ON_DESTROY = "ROLLS BACK and PAUSES WRITES if the target is active";
export const ON_DESTROY_FINALIZED = "touches no host: the migration is finalized";
