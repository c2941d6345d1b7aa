/**
 * Remembers which Python and which Java have passed their costly trial on a host, so that one command tries each only once. A
 * script gets the result as a hint, and still makes sure that it has the same program before it relies on the hint.
 */
import type { Host } from "./contract";

export class VettedPrograms {
  private readonly results = new Map<string, string>();

  /** @param conditions whatever else the trial depends on, such as the flags */
  get(host: Host, conditions?: object): string | undefined {
    return this.results.get(toKey(host, conditions));
  }

  add(host: Host, result: string, conditions?: object): void {
    this.results.set(toKey(host, conditions), result);
  }
}

/** The path of each host's working interpreter, for `$vetted_python` in python.sh. */
export const vettedPythons = new VettedPrograms();

function toKey({ name, address }: Host, conditions: object | undefined): string {
  return JSON.stringify([name, address, conditions]);
}
