/** The clients of a sequence, and the two properties that must hold at every moment: durability and one writer. */
import { getOppositeSide, type ActiveSide } from "../../../../core/engine/operation";
import { listLossOffers } from "../../../loss-tokens";
import { incrementCounter } from "../clients";
import { ENSEMBLES, getMembers, isServing, SIDES, type Cluster, type ServerMachine } from "../cluster";
import { countWrites } from "../invariants";
import { isMajorityFor } from "../member-lists";
import type { SharedTarget } from "./shared-target";
import type { Event } from "./sequence";
import {
  countServedWrites,
  findLatestStoredWrite,
  findMembershipHazard,
  findOpenServer,
  isTargetOpenWithoutData,
} from "./truth";

export interface Violation {
  /** `no crash` is violated by an error that is not meant for the user, whether of the product or of the model. */
  readonly property:
    | "durability"
    | "one writer"
    | "one owner"
    | "safe status"
    | "kept clients"
    | "true status"
    | "true preview"
    | "one state"
    | "writes resume"
    | "a way out"
    | "idempotence"
    | "no crash";
  /** Violations with the same property and summary count as one failure, so this names no host. */
  readonly summary: string;
  readonly details?: string;
}

interface NamedLoss {
  /** The number of writes that the named data had when the token was printed. */
  readonly kept: number;
  /** The number of acknowledged writes at that time. */
  readonly acknowledged: number;
  /** Whether the operator vouches that unreachable hosts stay off. */
  readonly isVouched: boolean;
  /** Whether the source continues with its own files, so that a recovery may finish the rollback. */
  readonly keepsOwnFiles: boolean;
  /** Whether the token gives up the writes to an ensemble that was enabled by hand. */
  readonly discardsStrayWrites: boolean;
}

export class Ledger {
  /** The side that has acknowledged the last write. */
  side: ActiveSide = "source";
  hasUsedTarget = false;
  /** Present if only a subtree moves. `/counter` then stays on the source, and {@link side} follows that subtree's application. */
  shared?: SharedTarget;
  /** The tokens of the running command. Only `up` and the recovery process of a rollback have any. */
  private tokens: readonly string[] = [];
  /** The servers that looked switched off when the running command began. */
  private offAtStart: readonly string[] = [];
  /** What each token that was printed has named. */
  private offers: ReadonlyMap<string, NamedLoss> = new Map();
  /** Whether any disk has been wiped in this sequence. */
  hasWiped = false;
  /** Whether events have left the last write on less than a majority, which ZooKeeper itself does not survive. */
  hasLostMajority = false;
  /** Whether the user has accepted an ensemble that has none of the clients' znodes. */
  hasAcceptedEmptyTree = false;
  /** The backups that an `up` has asked for, by their number of writes. The target may go back to each of them once. */
  restores: ReadonlyMap<number, "requested" | "applied"> = new Map();
  /** The servers of a quorum that a rollback could not fence. The next `up` that reaches them must stop them. */
  unfenced: readonly string[] = [];
  /** Whether the running command has begun its last check of the hosts that it cannot fence, and so may miss their return. */
  isPastLastCheck = false;
  /** Whether the operator has caused a second, independent ensemble, which the model cannot follow. */
  hasTwoHistories = false;
  /** The first violation. What happens afterwards has no meaning. */
  violation?: Violation;
  /** Whether the operator has stopped an ensemble that was enabled by hand. The advice says that its writes stay there. */
  private hasGivenUpStrayWrites = false;
  /** Whether such writes are left on a stopped ensemble. */
  private hasAbandonedWrites = false;
  /** The value of {@link isServedByHand} at the previous check. */
  private wasServedByHand = false;
  /** The hosts that were repaired too late for the running command to notice. */
  private returnedLate: readonly string[] = [];
  private latestStored = 0;
  /** The number of writes that {@link side} had when it last served. */
  private lastServed?: number;
  private isInEvent = false;
  private isThirdOpen = false;
  private openSides: readonly ActiveSide[] = [];

  constructor(private readonly cluster: Cluster) {}

  copyFor(cluster: Cluster): Ledger {
    return Object.assign(new Ledger(cluster), this, { cluster, shared: this.shared?.copyFor(cluster) });
  }

  /** Whether an ensemble accepts writes, and has all earlier ones. */
  get isWritable(): boolean {
    return ENSEMBLES.some((side) => countServedWrites(this.cluster, side) === this.cluster.acknowledged);
  }

  /** Whether the last writes have gone to an ensemble that was enabled by hand. */
  get isServedByHand(): boolean {
    return getMembers(this.cluster, this.side).some(({ isEnabledByHand }) => isEnabledByHand);
  }

  /** Whether an ensemble that was enabled by hand has writes of its own. Replacing them takes a consent. */
  get hasStrayWrites(): boolean {
    return this.hasAbandonedWrites || this.isServedByHand;
  }

  beginCommand(tokens: readonly string[] = []): void {
    this.tokens = tokens;
    this.returnedLate = [];
    this.offAtStart = getMembers(this.cluster, "target")
      .filter(({ outage, isLoginBroken, process }) => outage || (isLoginBroken && !process))
      .map(({ name }) => name);
  }

  /** Records what the hosts hold of the data that each token in this text names. */
  noteOffers(printed: string): void {
    const { cluster } = this;
    for (const { token, description } of listLossOffers(printed)) {
      // A rollback continues with the files of a target server.
      const side = /^The target|none up to it/.test(description) ? "target" : "source";
      const servers = getMembers(cluster, side).filter(
        ({ outage, isLoginBroken }) => !outage && !isLoginBroken,
      );
      const kept = description.includes("what it serves now")
        ? (countServedWrites(cluster, side) ?? 0)
        : Math.max(0, ...servers.map((server) => countWrites(server) ?? 0));
      const loss = {
        kept,
        acknowledged: cluster.acknowledged,
        isVouched: description.includes("vouch"),
        keepsOwnFiles: description.includes("with its own files"),
        discardsStrayWrites: description.includes(`without what clients have written on the ${this.side}`),
      };
      this.offers = new Map([...this.offers, [token, loss]]);
    }
  }

  /** Whether a token names the data with this many writes. More is fine too, unless clients have written since. */
  accepts(writes: number): boolean {
    return this.listAcceptedLosses().some(
      ({ kept, acknowledged }) =>
        writes === kept || (writes > kept && this.cluster.acknowledged <= acknowledged),
    );
  }

  /** Lists the hosts that a rollback onto the source's own files does without, because the operator vouches that they stay off. */
  listHostsGivenUp(): readonly string[] {
    const isGivenUp = this.listAcceptedLosses().some(
      ({ isVouched, keepsOwnFiles }) => isVouched && keepsOwnFiles,
    );
    return isGivenUp ? this.offAtStart : [];
  }

  private listAcceptedLosses(): NamedLoss[] {
    return this.tokens.flatMap((token) => this.offers.get(token) ?? []);
  }

  /** Clients try every old and new address. They shun an ensemble that lacks a write, so the history never forks. */
  writeAsClients(journalEntry?: string): void {
    const { cluster, shared } = this;
    shared?.write(journalEntry);
    const side = [this.side, getOppositeSide(this.side), "third" as const].find(
      (candidate) => countServedWrites(cluster, candidate) === cluster.acknowledged,
    );
    if (!side) return;
    incrementCounter(cluster, findOpenServer(cluster, side)!, 1n);
    if (side !== "third" && !shared) this.side = side;
    this.hasUsedTarget ||= side === "target";
    this.hasLostMajority = false;
    this.hasGivenUpStrayWrites = false;
    this.latestStored = cluster.acknowledged;
  }

  /** On a shared target, the operator starts the application once a command has made a side active. */
  noteActiveSide(side: ActiveSide): void {
    if (!this.shared) return;
    const loss = this.shared.startApp(side);
    if (loss) this.violation ??= { property: "durability", summary: loss };
    this.side = side;
    this.hasUsedTarget ||= side === "target";
  }

  requestRestore(writes: number): void {
    this.restores = new Map([[writes, "requested"], ...this.restores]);
  }

  /** Applies an event. The product is not to blame for the data that the event itself destroys. */
  excuse({ name, args }: Event, apply: () => void): void {
    this.isInEvent = true;
    this.hasGivenUpStrayWrites ||=
      name === "disable" &&
      getMembers(this.cluster, this.side).some(
        (server) => server.isEnabledByHand && args.includes(server.name),
      );
    if (name === "repair" && this.isPastLastCheck) this.returnedLate = args;
    if (name === "wipe") this.excuseLoss(args, apply);
    else apply();
    this.isInEvent = false;
  }

  private excuseLoss(wiped: readonly string[], apply: () => void): void {
    const { cluster } = this;
    this.checkCopies();
    this.hasWiped = true;
    const losesMajority = (holders: readonly ServerMachine[]) => {
      const remaining = holders.filter((server) => !wiped.includes(server.name));
      return !remaining.some((server) => isMajorityFor(server, remaining));
    };
    const members = getMembers(cluster, this.side);
    this.hasLostMajority ||= losesMajority(
      members.filter((server) => server.launch && countWrites(server) === cluster.acknowledged),
    );
    // Clients have written to an ensemble that was enabled by hand, and the one that the stack relies on loses its data.
    const others = getMembers(cluster, getOppositeSide(this.side)).filter(
      (server) => server.launch && countWrites(server) !== undefined,
    );
    this.hasTwoHistories ||= this.isServedByHand && others.length > 0 && losesMajority(others);
    apply();
    this.latestStored = findLatestStoredWrite(cluster);
  }

  /** A destination that is wiped between its last check and the commit has lost a majority, as it would a moment later. */
  excuseEmptyDestination(): void {
    const open = findOpenServer(this.cluster, getOppositeSide(this.side));
    this.hasLostMajority ||= !this.isWritable && open !== undefined && !open.process!.tree.counter;
  }

  checkCopies(): void {
    const latest = findLatestStoredWrite(this.cluster);
    if (latest < this.latestStored && !this.accepts(latest))
      this.violation ??= {
        property: "durability",
        summary: "the last copy of an acknowledged write was deleted",
      };
    this.latestStored = latest;
  }

  /** Call this after every change of a host. */
  checkOpenEnsembles(): void {
    const { cluster, openSides: before } = this;
    this.openSides = SIDES.filter((side) => countServedWrites(cluster, side) !== undefined);
    this.lastServed = countServedWrites(cluster, this.side) ?? this.lastServed;
    this.noteConsentedDisabling();
    const remaining = countServedWrites(cluster, getOppositeSide(this.side));
    if (this.hasGivenUpStrayWrites && remaining !== undefined && !this.openSides.includes(this.side)) {
      this.hasAbandonedWrites ||= remaining < cluster.acknowledged;
      cluster.acknowledged = this.latestStored = remaining;
    }
    for (const side of this.openSides) if (!before.includes(side)) this.checkOpening(side);
    this.checkThirdEnsemble(this.openSides.some((side) => !before.includes(side)));
    this.checkJob();
    const hazard = findMembershipHazard(cluster, this.unfenced);
    if (hazard) this.violation ??= { property: "one writer", summary: hazard };
    if (cluster.servers.some(({ wasStartedWithMovedNames }) => wasStartedWithMovedNames))
      this.violation ??= {
        property: "one writer",
        summary: "an old server is started into the target's election",
      };
  }

  /** Nobody can know of a rare job that no proxy has seen. A wiped target opens empty by itself. */
  private checkJob(): void {
    const { job } = this.cluster;
    const isVisible = job?.rhythm === "steady" || job?.isKnown === true;
    if (isVisible && !this.shared && !this.hasWiped && isTargetOpenWithoutData(this.cluster))
      this.violation ??= {
        property: "one writer",
        summary: "the target opens without the data to a client of the new addresses",
      };
  }

  /** The second stack accepts no loss, so only a start by hand or a lost majority excuses anything. */
  private checkThirdEnsemble(hasSideOpened: boolean): void {
    const { cluster } = this;
    const writes = countServedWrites(cluster, "third");
    const hasOpened = writes !== undefined && !this.isThirdOpen;
    this.isThirdOpen = writes !== undefined;
    if (!this.isThirdOpen || !(hasOpened || hasSideOpened)) return;
    const wasEnabledByHand = cluster.servers.some(({ isEnabledByHand }) => isEnabledByHand);
    if (wasEnabledByHand && (this.isInEvent || hasOpened)) this.hasTwoHistories = true;
    else if (this.openSides.length > 0)
      this.violation ??= {
        property: "one writer",
        summary: `the ${this.openSides[0]} and a third ensemble both accept writes`,
      };
    else if (writes !== cluster.acknowledged && this.hasLostMajority) this.hasTwoHistories = true;
    else if (writes !== cluster.acknowledged)
      this.violation ??= {
        property: "durability",
        summary: "a third ensemble opens without an acknowledged write",
      };
  }

  /** A command that has the token for stray writes disables their ensemble in the operator's place, even if it fails later. */
  private noteConsentedDisabling(): void {
    const isNamed = ({ discardsStrayWrites, acknowledged }: NamedLoss) =>
      discardsStrayWrites && acknowledged === this.cluster.acknowledged;
    this.hasGivenUpStrayWrites ||=
      this.wasServedByHand && !this.isServedByHand && this.listAcceptedLosses().some(isNamed);
    this.wasServedByHand = this.isServedByHand;
  }

  /**
   * A quorum that nothing can reach cannot be fenced, and hosts without a network look as if they were off. The user has
   * vouched that they are and stay so. Their return, even during the command, therefore counts as a start by hand.
   */
  private excuseUnfencedTarget(): void {
    const off = getMembers(this.cluster, "target").filter(
      ({ name, launch, outage }) => launch && (outage || this.offAtStart.includes(name)),
    );
    if (!off.some((server) => isMajorityFor(server, off))) return;
    for (const server of off) server.isEnabledByHand = true;
    this.unfenced = off.map(({ name }) => name);
    // A quorum that is partitioned off as a whole still serves the clients on its side of the partition.
    this.hasTwoHistories ||= off.some(
      (server) => isServing(server) && (server.isPartitioned || this.returnedLate.includes(server.name)),
    );
  }

  /** Whether ZooKeeper itself has gone on with these writes after a lost majority, and no reachable server has more. */
  private hasZooKeeperFallenBackTo(writes: number): boolean {
    const reachable = getMembers(this.cluster, this.side).filter(({ outage }) => !outage);
    return (
      this.hasLostMajority &&
      this.lastServed === writes &&
      reachable.every((server) => (countWrites(server) ?? 0) <= writes)
    );
  }

  private checkOpening(side: ActiveSide): void {
    const { cluster } = this;
    const writes = countServedWrites(cluster, side)!;
    if (side === "target" && this.restores.get(writes) === "requested") {
      this.restores = new Map([...this.restores, [writes, "applied"]]);
      cluster.acknowledged = this.latestStored = writes;
    }
    const isOpenedByHand = (some: ActiveSide) =>
      getMembers(cluster, some).some((server) => server.isEnabledByHand && isServing(server));
    const other = getOppositeSide(side);
    if (isOpenedByHand(side) || ((side === this.side || this.isInEvent) && isOpenedByHand(other))) return;
    const wroteByHand =
      other === this.side && getMembers(cluster, other).some(({ isEnabledByHand }) => isEnabledByHand);
    this.hasTwoHistories ||= this.isInEvent && wroteByHand && writes < cluster.acknowledged;
    const isRestart = this.isInEvent && side === this.side;
    if (!isRestart && this.listAcceptedLosses().some(({ isVouched }) => isVouched))
      this.excuseUnfencedTarget();
    if (this.hasTwoHistories) return;
    if (this.openSides.includes(other)) {
      const summary = `the ${side} opens while the ${other} accepts writes${isOpenedByHand(other) ? " after a start by hand" : ""}`;
      this.violation ??= { property: "one writer", summary };
    }
    if (writes === cluster.acknowledged) return;
    if (this.accepts(writes) || (side !== this.side && this.hasZooKeeperFallenBackTo(writes)))
      cluster.acknowledged = this.latestStored = writes;
    else if (side !== this.side || !this.hasLostMajority)
      this.violation ??= {
        property: "durability",
        summary: `the ${side} opens without an acknowledged write`,
      };
  }
}
