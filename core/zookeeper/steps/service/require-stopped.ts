/** The last check of every step that replaces a server's data files: a running server would go on writing to them. */
import { Refusal } from "../../../engine/errors";
import type { Server } from "../../server/ensemble";

export async function requireServerStopped(server: Server): Promise<void> {
  const { done, found } = await server.observeStopped();
  if (done) return;
  throw new Refusal([
    {
      code: "server-runs-during-backup",
      where: server.name,
      message: `the ZooKeeper server runs (${found}), although the move has stopped it in order to replace its data files.`,
      fix: "Find out who started it, stop it, and run the same command again.",
    },
  ]);
}
