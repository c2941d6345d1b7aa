/**
 * Checks that a source server could use the files that a rollback writes for it. A 3.4 server that may not read its only
 * snapshot starts with an empty tree.
 */
import { shell } from "../../../engine/commands";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { defineScript } from "../../../host/script";
import type { Server } from "../../server/ensemble";
import { createAlwaysApplyObserver, defineServerStep } from "../definition/define-step";

interface DeniedAccess {
  readonly directory: string;
  /** The `uid:gid` that the files would get. */
  readonly owner?: string;
  /** The `uid:gid` of the running server. */
  readonly user?: string;
}

export const checkFileAccessScript = defineScript<{
  port: number;
  containedWith?: string;
  dataDir: string;
  dataLogDir: string;
}>(__dirname, "scripts/check-file-access.sh").returning(
  (output): { isStopped: boolean; denied?: DeniedAccess } => {
    const directory = output.first("denied");
    return {
      isStopped: output.has("stopped"),
      denied: directory ? { directory, owner: output.first("owner"), user: output.first("user") } : undefined,
    };
  },
);

export function checkFileAccessStep(server: Server): Step {
  return checkFileAccess.step({ server }, { id: `check file access on ${server.name}`, params: {} });
}

export const checkFileAccess = defineServerStep({
  kind: "zk.checkFileAccess",
  role: "check",
  preview: { name: "file permissions", runs: "never" },
  describe: () => ({ action: "check that the server can read the files of a rollback" }),
  observe: createAlwaysApplyObserver("checked", "not checked yet"),
  async apply({ host, server: { endpoint, ensemble }, log }) {
    const { isStopped, denied } = await host.exec(checkFileAccessScript, {
      port: endpoint.port,
      containedWith: endpoint.containedWith,
      dataDir: ensemble.dataDir,
      dataLogDir: ensemble.dataLogDir,
    });
    if (denied) throw new Refusal([filesUnreadableProblem(host.name, denied)]);
    if (isStopped) log("the server is not running, so its access to the files of a rollback is untested");
  },
});

const filesUnreadableProblem = defineProblem(
  "rollback-files-unreadable",
  (host: string, { directory, owner, user = "USER" }: DeniedAccess) => ({
    where: `${host}:${directory}`,
    message:
      `the server runs as ${user}, and cannot use files that belong to ${owner}. ` +
      "The files of a rollback would get that owner, from its newest data file.",
    fix: `Run \`${shell`chown -R ${user}`}\` on its dataDir and dataLogDir, and run the same command again.`,
  }),
);
