/**
 * Builds and adapts the {@link Arguments} through which steps look up their ensembles. The arguments of an installation are
 * built here, and those of a migration in `migration/inputs/step-arguments.ts`.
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

/** The base for operations that have only some of the arguments. Asking for a missing one is a bug, and throws. */
export const NO_ARGUMENTS: Arguments = {
  ensemble: throwMissingArgument,
  expectForwarding: () => undefined,
  installed: throwMissingArgument,
  options: moveOptionsSchema.parse({}),
  consent: new Consent("", "options.acceptLoss"),
  consumer: throwMissingArgument,
  consumerHosts: () => [],
  verifyCommands: throwMissingArgument,
};

function throwMissingArgument(): never {
  throw new Error("a step has asked for an argument that this operation does not have");
}

/** The arguments for installing, changing or removing an ensemble, which steps then know as the target. */
export function buildInstallArguments(args: EnsembleArgs): Arguments {
  let target = toEnsemble("target", args);
  return {
    ...NO_ARGUMENTS,
    ensemble: (side) => (side === "target" ? target : throwMissingArgument()),
    expectForwarding() {
      if (!target.mayForward) target = target.withTraits({ mayForward: true });
    },
    installed: () => args,
    consent: new Consent(getEnsembleId(args), "target.acceptLoss", listLossTokens(args.acceptLoss)),
  };
}

/** Returns the same arguments with their ensembles connected to the given hosts. */
export function bindArgumentsToHosts(args: Arguments, hosts: () => HostsByName): Arguments {
  return mapEnsembles(args, (ensemble) => ensemble.withHosts(hosts()));
}

/**
 * Returns the same arguments or runtime, with the source's traits added: the settings, such as its version, that no
 * argument declares and that a move has observed on the running servers.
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

/**
 * Returns the same arguments or runtime for an undo that returns to an ensemble whose loss of data the user has
 * accepted.
 */
export function applyAcceptedLoss<Args extends Arguments>(
  args: Args,
  accepted: AcceptedLoss | undefined,
): Args {
  if (!accepted) return args;
  const { side, ...traits } = accepted;
  return mapEnsembles(args, (ensemble) => (ensemble.side === side ? ensemble.withTraits(traits) : ensemble));
}

/** The ensemble whose loss of data the user has accepted, and what an undo may therefore do with it. */
export type AcceptedLoss = Pick<Ensemble, "side" | "acceptedLoss">;

/**
 * Returns arguments whose ensembles are passed through `map`. They are mapped on each request and not once in advance,
 * because `expectForwarding` may later replace the original ensembles, and the returned arguments must follow.
 */
function mapEnsembles<Args extends Arguments>(args: Args, map: (ensemble: Ensemble) => Ensemble): Args {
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
