/**
 * The plain data that describes an ensemble, apart from its members. `Ensemble` (`ensemble.ts`) inherits these fields, and adds
 * the servers.
 */
import type { ActiveSide } from "../../engine/operation";
import type { ServerLaunch, SourceTraits } from "../../engine/source-traits";
import type { ClientPorts } from "../config/client-ports";
import { hasReleaseTrait } from "../config/releases";
import type { Commands } from "../config/supervisor-schema";
import type { TargetProfile } from "../config/target";
import type { ChildCounter } from "../protocol/files/child-counter";

/** This is a class only so that `Ensemble` can inherit the fields. */
export class EnsembleSettings implements EnsembleTraits, ClientPorts {
  // Where the servers are, and how they are run.

  declare readonly side: ActiveSide;
  /** The port that this tool connects to. */
  declare readonly clientPort: number;
  /** Present if the servers have a TLS port. */
  declare readonly tls?: ClientPorts["tls"];
  declare readonly dataDir: string;
  declare readonly dataLogDir: string;
  /** Returns the start and stop commands of the named server. */
  declare readonly getCommands: (server: string) => Commands;
  /** Whether servers run in containers that have a network of their own. */
  declare readonly inContainers?: boolean;
  /** The host names and IP addresses in the `server.N` lines. @default the servers' addresses, as in a managed ensemble */
  declare readonly peerNames?: readonly string[];
  /**
   * The content of the znode /zookeeper/config, which clients may watch for the list of servers. Undefined if unknown.
   */
  declare readonly membership?: string;
  /** Present if this package installed the ensemble. */
  declare readonly managed?: Installation;
  /** Present for a target that somebody else has installed: what discovery has found its servers to run with. */
  declare readonly profile?: TargetProfile;

  // The traits. For an ensemble that this package did not install, they can only be read from running servers.

  /** Absent if no server has reported it. */
  declare readonly version?: string;
  /** The size limit for requests and znodes, in bytes. */
  declare readonly juteMaxBuffer: number;
  /** Whether `extendedTypesEnabled=true`, which allows TTL znodes. */
  declare readonly extendedTypes: boolean;
  /** Whether any server has `enforceQuota=true`. @default false */
  declare readonly enforcesQuotas?: boolean;
  /** The limit of connections for each client address, or 0 for none. Absent if unknown. */
  declare readonly maxClientCnxns?: number;
  /** The election ports in the `server.N` lines. Absent if unknown. */
  declare readonly electionPorts?: readonly number[];
  /** `initLimit` × `tickTime`. Absent for a standalone server, or if unknown. */
  declare readonly initLimitMs?: number;
  /** The paths of the Java and the zoo.cfg with which each server was started, by host name. */
  declare readonly launches?: Readonly<Record<string, ServerLaunch>>;

  // What the current operation must take into account.

  /**
   * Whether the hosts may forward the client port to the other ensemble, because some move in the journal forwards. If
   * so, this tool connects to `RESERVED_ADDRESS`, a loopback address that is never forwarded. For what the current move
   * does, see `Route.forwards`.
   */
  declare readonly mayForward?: true;
  /**
   * Set during an undo that returns to this ensemble, if its servers have lost data since the move stopped them, and the user has
   * accepted that.
   * - `provisional`: the undo goes on, but starts no emptied server, and keeps the move's copy of the data.
   * - `final`: the undo may also let the servers serve what they have left, even an empty tree, and may give up that copy.
   */
  declare readonly acceptedLoss?: "provisional" | "final";

  /** Fills all fields above. They are marked `declare`, because this assignment is their only initialization. */
  constructor(settings: PlainSettings) {
    Object.assign(this, settings);
  }
}

/** An ordinary object with the fields of {@link EnsembleSettings}. */
export type PlainSettings = Readonly<EnsembleSettings>;

/** The traits above, as a plan stores them for its steps (`Plan.sourceTraits`). */
export type EnsembleTraits = Omit<SourceTraits, "observers">;

/** Where and how this package has installed a managed ensemble. */
export interface Installation {
  /** See `getEnsembleId`. */
  readonly id: string;
  readonly peerPort: number;
  /** The directory that holds bin/, conf/ and lib/. */
  readonly home: string;
  readonly runAs: string;
  readonly logDir: string;
  readonly maxHeap: string;
  /** The log in which a server reports the digest of what it loaded. Undefined before 3.6, or if digests are off. */
  readonly digestLog?: string;
}

/**
 * Whether the version supports container znodes, which were added in 3.5. An unknown version is assumed not to support
 * them.
 */
export function hasContainerSupport({ version }: Pick<EnsembleTraits, "version">): boolean {
  return version !== undefined && hasReleaseTrait(version, "containers");
}

/** How the release treats a parent's `cversion` that overflows. Undefined if the version is unknown. */
export function getChildCounter({ version }: Pick<EnsembleTraits, "version">): ChildCounter | undefined {
  if (version === undefined) return undefined;
  return hasReleaseTrait(version, "saturatingChildCounter") ? "saturates" : "wraps";
}
