/** Makes an {@link Ensemble} of its arguments. */
import type { ActiveSide } from "../engine/operation";
import type { EnsembleArgs, ExistingArgs } from "./args";
import type { HostsByName, MakeServer } from "./ensemble";
import { Ensemble } from "./ensemble";
import { remoteServer } from "./remote-server";
import type { Side } from "./side";
import { sideOfExisting, sideOfManaged } from "./side";

/** It has no hosts yet, which is enough for planning. A context has those that can be asked. */
export function ensembleOf(
  side: ActiveSide,
  args: EnsembleArgs | ExistingArgs,
  makeServer: MakeServer = remoteServer,
): Ensemble {
  const settings = "distribution" in args ? sideOfManaged(args) : sideOfExisting(args);
  return new Ensemble({ ...settings, side }, makeServer);
}

/** For code that still has a `Side`, or a part of one. */
export function ensembleFrom(side: Pick<Side, "servers" | "clientPort">, hosts?: HostsByName): Ensemble {
  if (side instanceof Ensemble) return hosts ? side.on(hosts) : side;
  return new Ensemble(side as Side, remoteServer, hosts);
}
