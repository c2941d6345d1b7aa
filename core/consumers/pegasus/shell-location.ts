/**
 * Decides where Pegasus's command-line shell is run. The user's argument `shell` has one of two forms:
 *
 * - A string is a command that works on the host of every meta server ("meta"). Any of those hosts may fail during a run,
 *   so the others are kept as fallbacks.
 * - `{ run, on }` names the host, or without `on` the operator's machine. There is no fallback then.
 */
import { listHostNames } from "../../arguments/hosts";
import type { PegasusArgs } from "./args";

export interface ShellLocation {
  /** The user's command line that starts the shell, such as `./run.sh shell --cluster meta1:34601`. */
  readonly run: string;
  /** The host on which the shell is run. Absent for the operator's machine. */
  readonly on?: string;
  /** The hosts that are tried, in order, if `on` is unreachable. */
  readonly fallbackHosts?: readonly string[];
  /** The metas that the shell may query. */
  readonly metas: readonly MetaEndpoint[];
}

export interface MetaEndpoint {
  /** The name of the meta's host. */
  readonly name: string;
  readonly port: number;
  /** Every `host:port` by which Pegasus or `--cluster` may refer to this meta. */
  readonly names: readonly string[];
}

/** @param preferredHost the meta's host to try first */
export function toShellLocation(
  consumer: PegasusArgs,
  metas: readonly MetaEndpoint[],
  preferredHost?: string,
): ShellLocation {
  const { shell } = consumer;
  if (typeof shell !== "string") return { ...shell, metas };
  const hostNames = listHostNames(consumer.metas);
  const [on, ...fallbackHosts] = [
    ...hostNames.filter((name) => name === preferredHost),
    ...hostNames.filter((name) => name !== preferredHost),
  ];
  return { run: shell, on, fallbackHosts, metas };
}
