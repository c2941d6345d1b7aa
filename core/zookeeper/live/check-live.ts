/**
 * The reasons why a new ensemble cannot follow the old one live, from the arguments and from what was found. Pure.
 *
 * A snapshot can move all of these, so every refusal says that first.
 */
import { BlockList, isIPv4 } from "node:net";
import type { Problem } from "../../engine/errors";
import { ifKnown } from "../../engine/fact";
import type { EnsembleArgs } from "../args";
import { formatClient, type Client } from "../clients";
import { settingOf } from "../config-files";
import type { TreeSummary } from "../files/tree-summary";
import { entriesOf, type EnsembleFacts, type SeenServer } from "../observe";

type Target = Pick<EnsembleArgs, "hosts" | "zooCfg" | "jvm">;

const FIX = "Use strategy snapshot.";

/** The relay joins both leaders as their followers do, but has no login. */
export function checkQuorumPorts(source: EnsembleFacts, target: Target): Problem[] {
  const closed = source.servers.flatMap(({ server, seen }) => {
    const why = seen && (standsAlone(seen) ?? asksForLogin((key) => entriesOf(seen).get(key)));
    return why === undefined ? [] : [{ where: server.name, found: why }];
  });
  const why =
    Object.keys(target.hosts).length === 1 ? "one host" : asksForLogin((key) => settingOf(target, key));
  if (why !== undefined) closed.push({ where: "target", found: why });
  return closed.map((one) => ({
    code: "live-takes-no-observer",
    ...one,
    expected: "for strategy live, an ensemble whose leader takes observers without a login",
    fix: FIX,
  }));
}

function standsAlone({ answer }: SeenServer): string | undefined {
  return answer.kind === "serving" && answer.mode === "standalone" ? "a standalone server" : undefined;
}

function asksForLogin(setting: (key: string) => string | undefined): string | undefined {
  const key = ["quorum.auth.serverRequireSasl", "sslQuorum"].find((one) => setting(one) === "true");
  return key && `${key}=true`;
}

/** The firewall closes only the plain client port while a server follows. The source follows in a rollback. */
export function checkSecurePorts(source: EnsembleFacts, { zooCfg }: Target): Problem[] {
  const ports = [
    ...source.servers.map(
      ({ server, seen }) => [server.name, entriesOf(seen).get("secureClientPort")] as const,
    ),
    ["target", zooCfg["secureClientPort"]] as const,
  ];
  return ports
    .filter(([, port]) => port !== undefined)
    .map(([where, port]) => ({
      code: "live-secure-port",
      where,
      found: `secureClientPort=${port}`,
      expected:
        "for strategy live, only the plain client port: a client could write through another one too early",
      fix: FIX,
    }));
}

/**
 * A container follows in a rollback. The host's firewall then closes its published port, which does not keep out the
 * clients in the container's own network. And the server must see the mark that the port is closed (`disable.ts`).
 */
export function checkContainers(source: EnsembleFacts, clients: readonly Client[]): Problem[] {
  return source.servers.flatMap(({ server, seen }): Problem[] => {
    const container = ifKnown(seen?.config)?.container;
    if (!container) return [];
    const near = new BlockList();
    for (const [network = "", bits] of container.subnets.map((one) => one.split("/")))
      near.addSubnet(network, Number(bits));
    const isNear = ({ peer: { address } }: Client) => !isIPv4(address) || near.check(address);
    const direct = clients.find((client) => client.server === server.name && isNear(client));
    if (!direct && container.sharesRun) return [];
    return [
      {
        code: "live-container-open",
        where: server.name,
        found: direct
          ? `a client in the network of the server's container: ${formatClient(direct)}`
          : "a container without the host's /run/pulumi-zookeeper",
        expected: "for strategy live, a container that can be kept closed to clients while it follows",
        fix: direct ? FIX : `${FIX} Or mount that folder into it, at the same path.`,
      },
    ];
  });
}

/** The target would refuse writes that the source has accepted. */
export function checkQuotas(source: EnsembleFacts, target: Target): Problem[] {
  const enforces = source.servers.every(({ seen }) => entriesOf(seen).get("enforceQuota") === "true");
  if (enforces || settingOf(target, "enforceQuota") !== "true") return [];
  return [
    {
      code: "live-quotas-differ",
      where: "target.zooCfg.enforceQuota",
      found: "true, while the source does not enforce quotas",
      expected: "for strategy live, a target that takes every write of the source",
      fix: `${FIX} Or set enforceQuota after the move.`,
    },
  ];
}

/** @param where the file or the ensemble that has the tree */
export function checkTree(where: string, tree: TreeSummary, target: Target): Problem[] {
  return [...checkOwnClock(where, tree), ...checkSchemes(where, tree, target)];
}

/** Each leader deletes these by its own clock, and two leaders never do it at the same time. */
export function checkOwnClock(where: string, { containers, ttls, ttls353 }: TreeSummary): Problem[] {
  const kinds = [
    { kind: "container", ...containers },
    { kind: "TTL", paths: [...ttls.paths, ...ttls353.paths], count: ttls.count + ttls353.count },
  ];
  return kinds
    .filter(({ count }) => count > 0)
    .map(({ kind, count, paths }) => ({
      code: "live-expiring-znodes",
      where,
      found: `${count} ${kind} znodes, for example ${paths[0]}`,
      expected: "for strategy live, none: each ensemble deletes them at a time of its own",
      fix: FIX,
    }));
}

/**
 * Servers load any ACL, but set one only if they have a provider for its scheme (`PrepRequestProcessor.fixupACL`). The
 * class name of the provider contains the scheme: `SASLAuthenticationProvider`.
 */
function checkSchemes(where: string, { aclSchemes }: TreeSummary, target: Target): Problem[] {
  const providers = providersOf(target).join(" ").toLowerCase();
  return [...aclSchemes]
    .filter(([scheme]) => !providers.includes(scheme.toLowerCase()))
    .map(([scheme, { count, paths }]) => ({
      code: "live-acl-scheme-unknown",
      where,
      found: `${count} znodes with an ACL of the scheme ${scheme}, for example ${paths[0] || "/"}`,
      expected: `for strategy live, a target with a provider for ${scheme}: without one it refuses new ACLs of that kind`,
      fix: `${FIX} Or name the provider in target.zooCfg: authProvider.1, as the source has it.`,
    }));
}

const PROVIDER = "authProvider.";

/** Class names, or other words that contain the scheme. */
function providersOf({ zooCfg, jvm }: Target): string[] {
  const named = Object.entries(zooCfg).flatMap(([key, value]) => (key.startsWith(PROVIDER) ? [value] : []));
  const flags = flagsOf(jvm).filter((flag) => flag.startsWith(`-Dzookeeper.${PROVIDER}`));
  // A server with a TLS port adds this provider by itself (`QuorumPeerConfig.configureSSLAuth`).
  return [...named, ...flags, ...("secureClientPort" in zooCfg ? ["x509"] : [])];
}

function flagsOf({ flags }: Target["jvm"]): string[] {
  return flags.flatMap((flag) => flag.split(/\s+/));
}
