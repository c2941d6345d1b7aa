/** Finds the copies of data that undone moves and restores have set aside on the hosts, for `status`. Changes nothing. */
import { askEach, listEvidence } from "../../engine/ask";
import { listKeptCopies, type KeptCopy } from "../../zookeeper/server/data/kept-copies";
import type { Server } from "../../zookeeper/server/ensemble";

export interface KeptCopyOnHost extends KeptCopy {
  readonly host: string;
}

/** A host that cannot be read is left out, because `status` has another finding for it. */
export async function observeKeptCopies(servers: readonly Server[]): Promise<KeptCopyOnHost[]> {
  const answers = await askEach(servers, listCopiesOnServer);
  return listEvidence(answers).flat();
}

async function listCopiesOnServer({ name, host, ensemble }: Server): Promise<KeptCopyOnHost[]> {
  const copies = await listKeptCopies(host, ensemble);
  return copies.map((copy) => ({ host: name, ...copy }));
}
