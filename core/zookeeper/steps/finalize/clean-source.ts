/** Removes the old ensemble's data from one of its hosts, if the user asked for it. The server stays disabled. */
import { z } from "zod";
import { CommandFailed, defineProblem, MigrationError, Refusal } from "../../../engine/errors";
import { landmarksSchema } from "../../../engine/read-entry";
import { advise, OR, repair, SAME_COMMAND, unset, UP } from "../../../engine/remedy";
import type { Step } from "../../../engine/step";
import { defineScript } from "../../../host/script";
import { checkDataIntact } from "../../observation/data-intact";
import { BACKUP_PREFIX } from "../../protocol/files/file-name";
import { hasLeader } from "../../protocol/srvr";
import type { DataDirectories } from "../../server/data/data-directory";
import { formatServers, listServerNames, type Ensemble, type Server } from "../../server/ensemble";
import type { DataBaseline } from "../../server/lineage";
import { defineServerStep, zxidParam, type StepContextFor } from "../definition/define-step";

/** The migrated data that the target must still have (`DataBaseline`). Empty if the migration has copied nothing. */
const params = z.object({
  zxid: zxidParam.optional(),
  seed: z.object({ zxid: zxidParam, znodes: z.number() }).optional(),
  landmarks: landmarksSchema.optional(),
});

/** @param baseline what the target must still have at the moment of the deletion */
export function cleanSourceStep(server: Server, baseline: DataBaseline): Step {
  const { zxid, seed, landmarks } = baseline;
  const stored = { zxid: zxid?.toString(), seed: seed && { ...seed, zxid: seed.zxid.toString() }, landmarks };
  return cleanSource.step({ server }, { id: `clean ${server.name}`, params: stored, pointOfNoReturn: true });
}

export const cleanSource = defineServerStep({
  kind: "zk.cleanSource",
  role: "cleanup",
  params,
  describe: ({ server: { ensemble } }) => ({
    action: `remove the old ensemble's data: version-2 and our ${BACKUP_PREFIX}… in ${[...new Set([ensemble.dataDir, ensemble.dataLogDir])].join(" and ")}`,
  }),
  async observe({ server }) {
    const paths = await listSourceData(server);
    return { done: paths.length === 0, found: paths.join(", ") || "no data" };
  },
  async apply(context) {
    const { server } = context;
    const { host, ensemble } = server;
    // The argument only selects how long a silent address is waited for (`server/stopped.ts`).
    const { done, found } = await server.observeStopped("preview");
    if (!done) {
      throw new MigrationError(
        "source-started-before-cleanup",
        `${host.name}: somebody has started the old ZooKeeper server again (${found}), so cleanUpSource has not deleted its data. Run pulumi up again: it checks for new writes first.`,
      );
    }
    await requireTargetHasData(context);
    await host
      .exec(removeSourceDataScript, { dataDir: ensemble.dataDir, dataLogDir: ensemble.dataLogDir })
      .catch((cause: unknown) => {
        if (!(cause instanceof CommandFailed)) throw cause;
        throw new MigrationError("source-not-cleaned", `${cause.text}.`, {
          cause,
          advice: advise`Repair ${repair([host.name], "the host")}, and run ${SAME_COMMAND} again. ${OR}Or remove
          ${unset("cleanUpSource")}, run ${UP}, and delete the remaining data by hand.`,
        });
      });
  },
});

/** Repeats the check with which finalizing began, because stopping the old servers may have taken minutes since. */
async function requireTargetHasData({
  runtime,
  params: { zxid, seed, landmarks },
}: StepContextFor<typeof params, object>): Promise<void> {
  const hasCopiedData = zxid !== undefined;
  if (!hasCopiedData) return;
  const target = runtime.ensemble("target");
  const statuses = await target.status();
  const baseline = { zxid: BigInt(zxid), seed: seed && { ...seed, zxid: BigInt(seed.zxid) }, landmarks };
  if (!statuses.some(hasLeader)) throw new Refusal([targetDownProblem(target)]);
  const { losses, unobserved = [] } = await checkDataIntact(target, statuses, baseline);
  if (losses.length + unobserved.length > 0) throw new Refusal([...losses, ...unobserved]);
}

const targetDownProblem = defineProblem("target-down-before-cleanup", (target: Ensemble) => ({
  where: formatServers(target),
  message:
    "no server of the target serves. The source's data is deleted only while the target serves the migrated data.",
  ...advise`Bring ${repair(listServerNames(target), "its servers")} back, and run ${SAME_COMMAND} again.`,
}));

/** Lists, in sorted order, the directories whose content {@link cleanSource} would delete on a server's host. */
export async function listSourceData({ host, ensemble }: Server): Promise<string[]> {
  return host.query(listSourceDataScript, { dataDir: ensemble.dataDir, dataLogDir: ensemble.dataLogDir });
}

export const listSourceDataScript = defineScript<DataDirectories>(
  __dirname,
  "scripts/list-source-data.sh",
).returning((output) => [...new Set(output.all("data"))].sort());
export const removeSourceDataScript = defineScript<DataDirectories>(
  __dirname,
  "scripts/remove-source-data.sh",
);
