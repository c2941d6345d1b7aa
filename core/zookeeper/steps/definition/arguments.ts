/**
 * Builds and adapts {@link Arguments}: the object through which a step reaches the user's current arguments, above all
 * the ensembles. The arguments of an installation are built here, and those of a migration in
 * `migration/inputs/step-arguments.ts`.
 *
 * An `Ensemble` is immutable. When an operation learns something about it, `withTraits` returns a copy with those
 * fields set. That happens in two ways:
 *
 * - `expectForwarding()` replaces the ensembles inside the same `Arguments`, once the journal shows a move that
 *   forwards. The copies have `mayForward`, so this tool connects at the reserved address, and does not reach the other
 *   ensemble by mistake.
 * - The `bind…` and `apply…` functions below wrap the arguments, and adapt each ensemble that the wrapper is asked for.
 */
import { listLossTokens } from "../../../arguments/loss-tokens";
import { moveOptionsSchema } from "../../../arguments/move-options";
import { Consent } from "../../../engine/consent";
import type { SourceTraits } from "../../../engine/step";
import type { HostsByName } from "../../../host/contract";
import { getEnsembleId, type EnsembleArgs } from "../../config/args";
import { toEnsemble } from "../../server/build-ensemble";
import type { Ensemble } from "../../server/ensemble";
import type { Arguments } from "./runtime";

/** The id of a migration or ensemble, for an operation that has neither. */
const NO_ID = "";

/** The base for operations that have only some of the arguments. Asking for a missing one is a bug, and throws. */
export const NO_ARGUMENTS: Arguments = {
  ensemble: throwMissingArgument,
  expectForwarding: () => undefined,
  installed: throwMissingArgument,
  options: moveOptionsSchema.parse({}),
  // A consent without tokens accepts no loss.
  consent: new Consent(NO_ID, "options.acceptLoss"),
  consumer: throwMissingArgument,
  consumerHosts: () => [],
  verifyCommands: throwMissingArgument,
};

function throwMissingArgument(): never {
  throw new Error("a step has asked for an argument that this operation does not have");
}

/** The arguments for installing, changing or removing an ensemble, which steps then know as the target. */
export function buildInstallArguments(args: EnsembleArgs): Arguments {
  const target = new ReplaceableEnsemble(toEnsemble("target", args));
  const lossTokens = listLossTokens(args.acceptLoss);
  return {
    ...NO_ARGUMENTS,
    ensemble: (side) => (side === "target" ? target.current : throwMissingArgument()),
    // The ensemble may have taken part in a migration, which has left its hosts forwarding.
    expectForwarding: () => target.expectForwarding(),
    installed: () => args,
    consent: new Consent(getEnsembleId(args), "target.acceptLoss", lossTokens),
  };
}

class ReplaceableEnsemble {
  constructor(public current: Ensemble) {}

  expectForwarding(): void {
    if (!this.current.mayForward) this.current = this.current.withTraits({ mayForward: true });
  }
}

/** Returns the same arguments with their ensembles connected to the given hosts. */
export function bindArgumentsToHosts(args: Arguments, hosts: () => HostsByName): Arguments {
  return mapEnsembles(args, (ensemble) => ensemble.withHosts(hosts()));
}

/**
 * Returns the same arguments, with a source that also has the settings which a move has observed on its running
 * servers. No argument declares those settings, of which the version is an example.
 */
export function applySourceTraits<Args extends Arguments>(
  args: Args,
  traits: SourceTraits | undefined,
): Args {
  if (!traits) return args;
  return mapEnsembles(args, (ensemble) =>
    ensemble.side === "source" ? ensemble.withTraits(traits) : ensemble,
  );
}

/** The side that an undo returns to, if its servers have lost data and the user has accepted that. */
export type AcceptedLoss = Pick<Ensemble, "side" | "acceptedLoss">;

/**
 * Returns the same arguments, with `acceptedLoss` set on the ensemble of that side. Undo steps normally refuse to
 * return to an ensemble that has lost data, and they go on if they find this field.
 */
export function applyAcceptedLoss<Args extends Arguments>(
  args: Args,
  accepted: AcceptedLoss | undefined,
): Args {
  if (!accepted) return args;
  const { side, ...traits } = accepted;
  return mapEnsembles(args, (ensemble) => (ensemble.side === side ? ensemble.withTraits(traits) : ensemble));
}

/**
 * Returns arguments whose ensembles are passed through `map`. Each request first fetches the original ensemble, because
 * `expectForwarding` may have replaced it since the last request.
 */
function mapEnsembles<Args extends Arguments>(args: Args, map: (ensemble: Ensemble) => Ensemble): Args {
  // As long as the original stays the same, callers get the same ensemble, and so the same `Server` objects, which they
  // may compare.
  const cache = new WeakMap<Ensemble, Ensemble>();
  return {
    ...args,
    ensemble(side) {
      const original = args.ensemble(side);
      const mapped = cache.get(original) ?? map(original);
      cache.set(original, mapped);
      return mapped;
    },
  };
}
