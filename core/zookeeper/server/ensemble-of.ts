/** Builds an {@link Ensemble} from its arguments. */
import { gte } from "semver";
import { namesOf } from "../../arguments/hosts";
import type { ActiveSide } from "../../engine/operation";
import type { EnsembleArgs, ExistingArgs } from "../config/args";
import { addressOf, homeOf } from "../config/args";
import { remoteServer } from "./remote-server";
import { settingsOf } from "../config/config-files";
import type { MakeServer, Settings } from "./ensemble";
import { Ensemble } from "./ensemble";
import { membershipOf } from "../config/membership";
import { DEFAULT_JUTE_MAX_BUFFER, isEnabled, readInteger } from "../config/setting-values";
import { commandsOf } from "../discovery/supervisor";
import { clientPortsIn, type ClientPorts } from "../config/client-ports";
import type { Commands } from "../config/supervisor-schema";

/**
 * The result is not connected to any hosts, which is enough for planning. Steps get a connected ensemble from their
 * context.
 */
export function ensembleOf(
  side: ActiveSide,
  args: EnsembleArgs | ExistingArgs,
  makeServer: MakeServer = remoteServer,
): Ensemble {
  const { hosts, dataDir, dataLogDir = dataDir } = args;
  const servers = namesOf(hosts).map((name) => ({ name, address: addressOf(hosts, name) }));
  const own = "distribution" in args ? ofManaged(args) : ofExisting(args);
  const { clientPort, tls } = "distribution" in args ? clientPortsOf(args) : args;
  const consent = args.acceptEmptyMajority ? { acceptsEmptyMajority: true as const } : {};
  return new Ensemble(
    { side, servers, clientPort, ...(tls && { tls }), dataDir, dataLogDir, ...consent, ...own },
    makeServer,
  );
}

export function clientPortsOf(args: EnsembleArgs): ClientPorts {
  return clientPortsIn(settingsOf(args)) ?? { clientPort: args.clientPort };
}

type Own = Omit<Settings, "side" | "servers" | "clientPort" | "dataDir" | "dataLogDir">;

function ofManaged(args: EnsembleArgs): Own {
  return {
    commandsOn: () => ({
      start: serviceCommand(args, "start"),
      stop: serviceCommand(args, "stop"),
      ...(args.service === "systemd" && { systemdUnit: "zookeeper.service" }),
    }),
    version: args.version,
    membership: membershipOf(args),
    managed: {
      home: homeOf(args),
      runAs: args.runAs,
      maxHeap: args.jvm.maxHeap,
      digestLog: digests(args) ? `${args.logDir}/zookeeper.log` : undefined,
    },
    juteMaxBuffer: readInteger(settingsOf(args), "-Djute.maxbuffer"),
    extendedTypes: isEnabled(settingsOf(args), "extendedTypesEnabled"),
  };
}

/** Assumes ZooKeeper's default limits until the running servers have been observed. */
function ofExisting({ start, stop, supervisors, inContainers }: ExistingArgs): Own {
  const commandsOn = (name: string): Commands => {
    const supervisor = supervisors?.[name];
    const unit = supervisor?.kind === "systemd" ? { systemdUnit: supervisor.unit } : {};
    if (start !== undefined && stop !== undefined) return { start, stop, ...unit };
    if (!supervisor) throw new Error(`${name} has no commands, and should have been refused`);
    const own = commandsOf(supervisor);
    return { start: start ?? own.start, stop: stop ?? own.stop, ...unit };
  };
  return { commandsOn, inContainers, juteMaxBuffer: DEFAULT_JUTE_MAX_BUFFER, extendedTypes: false };
}

function digests(args: EnsembleArgs): boolean {
  return gte(args.version, "3.6.0") && isEnabled(settingsOf(args), "digest.enabled");
}

export function serviceCommand(args: EnsembleArgs, verb: "start" | "stop"): string {
  if (args.service === "systemd") return `systemctl ${verb} zookeeper`;
  return `runuser -u ${args.runAs} -- ${homeOf(args)}/bin/zkServer.sh ${verb}`;
}
