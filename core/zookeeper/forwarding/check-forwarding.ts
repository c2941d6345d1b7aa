/** What does not work through a forwarded port: the server sees the old host, and the client believes that it sees it. Pure. */
import { isIPv4 } from "node:net";
import { defineProblem, type Problem } from "../../engine/errors";
import { formatClient, type Client } from "../clients";
import type { TreeSummary } from "../files/tree-summary";

/** @param where the file or the ensemble that has the tree */
export function checkAddressAcls(where: string, { aclSchemes }: TreeSummary): Problem[] {
  const found = aclSchemes.get("ip");
  if (!found) return [];
  return [
    {
      code: "forwarding-ip-acl",
      where,
      found: `${found.count} znodes with an ip: ACL, for example ${found.paths[0] || "/"}`,
      expected: "for forwardClientPort, none: every forwarded client has the address of an old host",
      fix: "Replace these ACLs by digest ones. Or repoint every client as a consumer.",
    },
  ];
}

/** @param limit `maxClientCnxns` of the new servers. 0 is none. */
export function checkConnectionLimit(clients: readonly Client[], limit: number): Problem[] {
  if (limit === 0 || clients.length < limit) return [];
  return [
    {
      code: "forwarding-too-many-connections",
      where: "target.zooCfg.maxClientCnxns",
      found: `${limit} for each address, which the source's connections reach`,
      expected:
        "for forwardClientPort, more than all of them together: they may all come through one old host",
      fix: `Set it to ${2 * clients.length}, or to 0 for no limit.`,
    },
  ];
}

export function checkIpv4(clients: readonly Client[]): Problem[] {
  const others = clients.filter(({ own }) => !isIPv4(own.address)).map(formatClient);
  return [...new Set(others)].map((client) => cannotForward(client, "a client that connects over IPv6"));
}

export const cannotForward = defineProblem("forwarding-unsupported", (where: string, found: string) => ({
  where,
  found,
  expected:
    "for forwardClientPort, clients over IPv4, and old servers in their hosts' own network, apart from the new ones",
  fix: "Change that, or repoint every client as a consumer.",
}));

export const needsOldName = defineProblem("forwarding-kerberos", (where: string) => ({
  where,
  found: "a server that takes Kerberos logins",
  expected:
    "for forwardClientPort, none: a client asks for a ticket in the old host's name, and a failed login ends it",
  fix: "Repoint every client as a consumer. Or give the old hosts' names and principals to the new hosts afterwards.",
}));

/** @param jaas a server's JAAS file. Its section for clients may have any name, but not that of another purpose. */
export function takesKerberos(jaas = ""): boolean {
  return /\b(?!Client\b|Quorum)\w+\s*\{[^}]*Krb5LoginModule/.test(jaas);
}
