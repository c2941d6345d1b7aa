/** The time limit of the write pause: how long it is, and what the preview says about it. */
import type { Plan } from "../../engine/step";
import type { EnsembleFacts } from "../../zookeeper/observation/observe";
import { cutover, MAX_CUTOVER_ATTEMPTS } from "../../zookeeper/steps/cutover/cutover";
import { freeze } from "../../zookeeper/steps/fence/freeze";
import type { MigrationArgs } from "../state/args";
import { roundUpToBound } from "./bounds";

/** Covers starting the JVMs and an election. Two 3.4.14 servers have needed 42 s to elect a leader without the third. */
const SNAPSHOT_BASE_LIMIT_SECONDS = 60;
/** A fifth of the speed at which three servers that shared two cores were measured to load a snapshot. */
const LOAD_BYTES_PER_SECOND = 2_000_000;

/**
 * Returns the lease of a move by snapshot, which has to outlast the destination's start.
 * @param from the observed ensemble that has the data. Absent for an offline plan.
 */
export function computeSnapshotLeaseSeconds(
  { maxPauseSeconds }: MigrationArgs,
  from?: EnsembleFacts,
): number {
  const sizes = from?.servers.flatMap(({ seen }) => seen?.snapshots.map(({ bytes }) => bytes) ?? []) ?? [];
  const loadSeconds = Math.floor(roundUpToBound(Math.max(0, ...sizes)) / LOAD_BYTES_PER_SECOND);
  return Math.max(maxPauseSeconds, SNAPSHOT_BASE_LIMIT_SECONDS + loadSeconds);
}

/** Returns the summary's words about the limit, or nothing for a move that freezes no server. */
export function describePauseLimit({ maxPauseSeconds }: MigrationArgs, plan: Plan): string[] {
  if (cutover.isIn(plan)) return [`aborted after ${maxPauseSeconds} s (${MAX_CUTOVER_ATTEMPTS} attempts)`];
  const leaseSeconds = freeze.findParams(plan)?.leaseSeconds;
  return leaseSeconds === undefined ? [] : [`aborted after ${leaseSeconds} s`];
}
