/** Makes an {@link Ensemble} of its arguments. */
import { gte } from "semver";
import { namesOf } from "../arguments/hosts";
import type { ActiveSide } from "../engine/operation";
import type { EnsembleArgs, ExistingArgs } from "./args";
import { addressOf, homeOf } from "./args";
import { remoteServer } from "./client/remote-server";
import type { MakeServer, Settings } from "./ensemble";
import { Ensemble } from "./ensemble";
import { membershipOf } from "./membership";

/** `jute.maxbuffer`'s default, org.apache.jute.BinaryInputArchive. */
export const DEFAULT_JUTE_MAX_BUFFER = 0xfffff;

/** It has no hosts yet, which is enough for planning. A context has those that can be asked. */
export function ensembleOf(
  side: ActiveSide,
  args: EnsembleArgs | ExistingArgs,
  makeServer: MakeServer = remoteServer,
): Ensemble {
  const { hosts, clientPort, dataDir, dataLogDir = dataDir } = args;
  const servers = namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
  const own = "distribution" in args ? ofManaged(args) : ofExisting(args);
  return new Ensemble({ side, servers, clientPort, dataDir, dataLogDir, ...own }, makeServer);
}

type Own = Omit<Settings, "side" | "servers" | "clientPort" | "dataDir" | "dataLogDir">;

function ofManaged(args: EnsembleArgs): Own {
  return {
    commands: { start: serviceCommand(args, "start"), stop: serviceCommand(args, "stop") },
    version: args.version,
    membership: membershipOf(args),
    managed: {
      home: homeOf(args),
      runAs: args.runAs,
      maxHeap: args.jvm.maxHeap,
      digestLog: digests(args) ? `${args.logDir}/zookeeper.log` : undefined,
    },
    juteMaxBuffer: juteMaxBufferOf(args.jvm.flags),
    extendedTypes: (args.zooCfg["extendedTypesEnabled"] ?? "false") === "true",
  };
}

/** With ZooKeeper's defaults, until its running servers have shown otherwise. */
function ofExisting({ start, stop }: ExistingArgs): Own {
  return { commands: { start, stop }, juteMaxBuffer: DEFAULT_JUTE_MAX_BUFFER, extendedTypes: false };
}

/** Whether the servers compute digests. Entries of zoo.cfg become JVM properties and override the JVM's flags. */
function digests({ version, zooCfg, jvm }: EnsembleArgs): boolean {
  const flags = jvm.flags.flatMap((flag) => flag.split(/\s+/));
  const flag = flags.findLast((one) => one.startsWith("-Dzookeeper.digest.enabled="))?.split("=")[1];
  return gte(version, "3.6.0") && (zooCfg["digest.enabled"] ?? flag ?? "true").toLowerCase() === "true";
}

/** Finds the bytes in `-Djute.maxbuffer=…`; decimal or 0x, as Integer.getInteger reads it. The last one wins. */
export function juteMaxBufferOf(flags: readonly string[]): number {
  const values = flags
    .flatMap((flag) => flag.split(/\s+/))
    .map((flag) => /^-Djute\.maxbuffer=(0x[0-9a-fA-F]+|\d+)$/.exec(flag)?.[1])
    .filter((value): value is string => value !== undefined);
  const last = values[values.length - 1];
  return last === undefined ? DEFAULT_JUTE_MAX_BUFFER : Number(last);
}

export function serviceCommand(args: EnsembleArgs, verb: "start" | "stop"): string {
  if (args.service === "systemd") return `systemctl ${verb} zookeeper`;
  return `runuser -u ${args.runAs} -- ${homeOf(args)}/bin/zkServer.sh ${verb}`;
}
