/** What was found out about a running system. Something that could not be seen is never the same as "there is none". */
import { HostUnreachable, MigrationError } from "./errors";

export type Fact<T> =
  | { readonly state: "known"; readonly value: T }
  /** We looked, and there is none. */
  | { readonly state: "absent" }
  /** `reason` fits after "found": `a configuration file that cannot be read`. */
  | { readonly state: "unknown"; readonly reason: string };

export const ABSENT: Fact<never> = { state: "absent" };

export function known<T>(value: T): Fact<T> {
  return { state: "known", value };
}

export function unknown(reason: string): Fact<never> {
  return { state: "unknown", reason };
}

/** Undefined for an unknown fact, too. So use it only where another check refuses that, or where nothing depends on it. */
export function ifKnown<T>(fact: Fact<T> | undefined): T | undefined {
  return fact?.state === "known" ? fact.value : undefined;
}

export function whyUnknown(fact: Fact<unknown> | undefined): string | undefined {
  return fact?.state === "unknown" ? fact.reason : undefined;
}

/**
 * The fact, or an unknown one if a command or a file of the host has failed.
 * @param what `the supervisor of pid 7`
 * @throws HostUnreachable
 */
export async function attempt<T>(what: string, observed: Promise<Fact<T>>): Promise<Fact<T>> {
  try {
    return await observed;
  } catch (error) {
    if (!(error instanceof MigrationError) || error instanceof HostUnreachable) throw error;
    return unknown(`that ${what} cannot be read: ${error.text.split("\n").at(-1)}`);
  }
}
