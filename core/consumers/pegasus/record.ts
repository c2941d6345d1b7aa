/**
 * The state of a cluster just before its metas stopped. It is the backup that the published procedure asks for (`ls`,
 * `nodes`), and the verification afterwards compares with it. It is kept in the journal, and in a file beside it.
 */
import { z } from "zod";
import { MigrationError } from "../../engine/errors";
import type { App } from "./read/apps";
import { META_LEVELS, type MetaLevel } from "./read/meta-level";
import type { ReplicaServer } from "./read/nodes";

export interface ClusterRecord {
  /** Short host name of the meta that led. */
  readonly primary: string;
  /** The level that was set. */
  readonly level: MetaLevel;
  /** Whether the level in force was `freezed`: too few replica servers were ALIVE. It may be so afterwards, too. */
  readonly freezed: boolean;
  /** `zookeeper_root` of `cluster_info`. */
  readonly root: string;
  readonly nodes: readonly ReplicaServer[];
  /** Includes dropped tables. */
  readonly apps: readonly App[];
  /** `zookeeper_hosts` of `cluster_info`, without a chroot. */
  readonly hostsList: string;
  /** Whether the metas have worked since this record, and could not be asked again. There may be new tables. */
  readonly older?: boolean;
  /** Whether the metadata is recovered on the other side, and not copied there. */
  readonly recovers: boolean;
  /** Seconds without a meta after which every replica server is INACTIVE. */
  readonly leaseSeconds: number;
}

/** What reaches Pegasus's shell or ZooKeeper. The rest of a record is only compared. */
const used = z.object({
  level: z.enum(META_LEVELS),
  root: z.string().startsWith("/"),
  nodes: z.array(z.object({ address: z.string().regex(/^\S+$/) })),
  apps: z.array(z.object({})),
});

export const recordSchema = z.custom<ClusterRecord>((record) => used.safeParse(record).success);

/** For a step that runs after the metas stopped. @throws MigrationError if there was no record when the move was planned */
export function recordIn({ record }: { readonly record?: ClusterRecord }): ClusterRecord {
  if (record) return record;
  throw new MigrationError(
    "pegasus-record-missing",
    "the journal holds no record of the cluster from before its metas stopped: run the move first",
  );
}
