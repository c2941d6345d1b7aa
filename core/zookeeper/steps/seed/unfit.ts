/**
 * Finds what the servers that get the data could not load, or would delete when they start.
 *
 * We check the newest snapshot and the compacted tree while the other ensemble still serves, so such a refusal causes no pause.
 * After the fence, we only check the little that was written since.
 */
import type { Problem } from "../../../engine/errors";
import { type EnsembleTraits, knowsContainers } from "../../server/ensemble";
import type { WrittenTail } from "../../protocol/files/tail-writer";
import type { Sample, TreeSummary } from "../../protocol/files/tree-summary";
import { OpCode, UNKNOWN_TO_34 } from "../../protocol/files/txn-types";
import type { ZnodeKind } from "../../protocol/files/znode";

export interface ServerLimits {
  /** Bytes. */
  readonly juteMaxBuffer: number;
  /** Whether these servers keep TTL znodes. */
  readonly extendedTypes: boolean;
  /** Whether they know containers, and the transactions that came with them. */
  readonly containers: boolean;
  /** Whether znodes may be lost if their kind is deleted there. */
  readonly acceptDataLoss: boolean;
}

export function limitsOf(traits: EnsembleTraits, acceptDataLoss: boolean): ServerLimits {
  const { juteMaxBuffer, extendedTypes } = traits;
  return { juteMaxBuffer, extendedTypes, containers: knowsContainers(traits), acceptDataLoss };
}

/** Kinds that these servers do not know, or have not enabled. They take such znodes for ephemerals of dead sessions. */
export function kindsDeletedBy({ containers, extendedTypes }: ServerLimits): ReadonlySet<ZnodeKind> {
  return new Set<ZnodeKind>([
    ...(containers ? [] : (["container"] as const)),
    ...(extendedTypes ? [] : (["ttl", "ttl353"] as const)),
  ]);
}

/**
 * Types of transactions that we rewrite in older terms for these servers: types that they do not know, types whose
 * znodes they would delete, and `reconfig`, which is not about their ensemble.
 */
export function unknownTypes(limits: ServerLimits): ReadonlySet<number> {
  const deleted = kindsDeletedBy(limits);
  return new Set([
    OpCode.reconfig,
    ...(limits.containers ? [] : UNKNOWN_TO_34),
    ...(deleted.has("ttl") ? [OpCode.createTTL] : []),
  ]);
}

/** @param where the servers that are to load the tree, for the message */
export function checkUnfit(where: string, limits: ServerLimits, tree: TreeSummary): Problem[] {
  return [
    ...checkLargest(where, limits, { what: "a znode", ...tree.largest }),
    ...checkDeleted(where, limits, [
      ["container", "container", tree.containers],
      ["ttl", "TTL", tree.ttls],
      ["ttl353", "TTL (of 3.5.3)", tree.ttls353],
    ]),
  ];
}

/** Like {@link checkUnfit}, for what was written since. */
export function checkTail(where: string, limits: ServerLimits, { largest, created }: WrittenTail): Problem[] {
  return [
    ...checkLargest(where, limits, { what: "a transaction", ...largest }),
    ...checkDeleted(where, limits, [
      ["container", "container", created.container],
      ["ttl", "TTL", created.ttl],
    ]),
  ];
}

function checkLargest(
  where: string,
  limits: ServerLimits,
  { what, path, bytes }: { readonly what: string; readonly path: string; readonly bytes: number },
): Problem[] {
  // A znode is in one record with its path and stat (DataTree.serializeNode), so we leave some room for them.
  const needed = bytes + 1024;
  if (needed <= limits.juteMaxBuffer) return [];
  return [
    {
      code: "znode-too-large",
      where: path,
      found: `${what} of ${bytes} bytes, which needs up to ${needed} with its path and stat`,
      expected: `less than jute.maxbuffer of ${where}, which are to load it (${limits.juteMaxBuffer})`,
      fix:
        `Start them with -Djute.maxbuffer=${2 ** Math.ceil(Math.log2(needed))} (in the target's jvm.flags; ` +
        "it has no effect in zoo.cfg), or make the znode smaller.",
    },
  ];
}

function checkDeleted(
  where: string,
  limits: ServerLimits,
  found: readonly (readonly [kind: ZnodeKind, name: string, sample: Sample])[],
): Problem[] {
  if (limits.acceptDataLoss) return [];
  const deleted = kindsDeletedBy(limits);
  return found
    .filter(([kind, , { count }]) => deleted.has(kind) && count > 0)
    .map(([, name, { count, paths }]) => ({
      code: "znode-kind-unsupported",
      where,
      found: `${count} ${name} znode${count === 1 ? "" : "s"} to load, for example ${paths.join(", ")}`,
      expected: "only kinds that these servers keep: they would delete them as they start",
      fix:
        (limits.containers ? "Set extendedTypesEnabled=true there, or " : "") +
        "stop the applications that own these znodes and let them clean up, or accept that they become persistent and are never deleted automatically: acceptDataLoss: true, then pulumi up.",
    }));
}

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
