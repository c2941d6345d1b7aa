/**
 * Lists the facts about a host that a move's checks will certainly need, and that follow from the arguments alone. They go out with
 * the first request to that host, and each check later gets the result of that very read (`engine/observation.ts`).
 *
 * Only a file or a script with `isShared` belongs here. Any other read would be made twice.
 */
import { prefetch } from "../../engine/observation";
import { movesWholeEnsemble, type Route } from "../../engine/route";
import { readOwnAddresses } from "../../host/addresses";
import { checkRootPrograms } from "../../zookeeper/discovery/root-programs";
import { checkFirewalls } from "../../zookeeper/server/firewall-checks";
import { readIdRecords } from "../../zookeeper/server/id-records";
import type { MigrationContext } from "../state/context";
import { checkPython } from "./hosts/check-python";
import { listDeclaredCommands } from "./hosts/declared-commands";

/** For the preflight of a move in either direction. `observeEnsemble` adds each server's process, files and id to the same request. */
export function prefetchForChecks(context: MigrationContext, route: Route): void {
  const { runtime, args } = context;
  const target = runtime.ensemble("target");
  const servers = [...runtime.ensemble("source").servers, ...target.servers];
  prefetchAddresses(context);
  prefetch(() => checkRootPrograms(runtime, listDeclaredCommands(args)));
  const { managed } = target;
  const targetHosts = target.servers.map(({ host }) => host);
  if (managed) prefetch(() => readIdRecords(targetHosts, managed.id));
  if (!movesWholeEnsemble(route)) return;
  prefetch(() => checkFirewalls(servers));
  prefetch(() => checkPython(servers));
}

/** This read is cheap, and begins the logins to the consumers' hosts, so a preview makes it before any check. */
export function prefetchAddresses({ runtime }: MigrationContext): void {
  for (const name of runtime.hostNames) prefetch(() => readOwnAddresses(runtime.host(name)));
}
