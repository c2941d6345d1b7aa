/** Reads `--source` and `--target` of `init`. Both take a connect string, or any part of one. */
import { readServers, splitHostList, type ListWording } from "../../core/arguments/host-lists";
import { shell } from "../../core/engine/commands";
import { Refusal } from "../../core/engine/errors";

export interface NamedServers {
  /** Destinations as `ssh` accepts them. There is at least one. */
  readonly addresses: readonly string[];
  readonly clientPort?: number;
}

export interface HostOptions {
  readonly source: NamedServers;
  readonly target: NamedServers;
}

const WORDING: ListWording = {
  sshPort: "SSH's port belongs in ~/.ssh/config.",
  sshUser: (user) => `Leave the user out, and add: ${shell`--ssh-user ${user}`}`,
};

/** @throws Refusal with one problem for each option that has a mistake */
export function readHostOptions(options: { readonly source: string; readonly target: string }): HostOptions {
  // The first server names the other members.
  const source = readServers(splitHostList(options.source).slice(0, 1), WORDING);
  const target = readServers(splitHostList(options.target), WORDING);
  if ("hosts" in source && "hosts" in target)
    return {
      source: { addresses: source.hosts, clientPort: source.port },
      target: { addresses: target.hosts, clientPort: target.port },
    };
  const lists = Object.entries({ "--source": source, "--target": target });
  throw new Refusal(
    lists.flatMap(([where, list]) => ("problem" in list ? [{ where, ...list.problem }] : [])),
  );
}
