/**
 * Lists the replica servers ("nodes") from which Pegasus rebuilds its metadata, for the step in `recover-metadata.ts`.
 *
 * The list comes from the record of the cluster that was made before the meta servers stopped (`../record.ts`). Normally
 * that has the servers that Pegasus itself has listed. If no meta server could be asked, the record is marked
 * `isDeclared`, and the list is the user's argument `replicaServers`.
 */
import { Refusal } from "../../../engine/errors";
import { listAliveAddresses } from "../read/nodes";
import { requireRecord } from "../record";
import { buildOwnAddressQuery, resolveReplicaServers } from "../server-names";
import { runShellQuery } from "../shell";
import { getShellLocation, type RecoveryContext } from "./context";
import { notSentError } from "./recover-command";

/** A declared list is taken from the current arguments, so that the operator can correct it after a failure. */
export function listRecoveryNodes({ consumer, params }: RecoveryContext): readonly string[] {
  const { isDeclared, nodes } = requireRecord(params);
  if (isDeclared && consumer.replicaServers) return consumer.replicaServers;
  return listAliveAddresses(nodes);
}

/** Returns the same servers, each by the address under which it knows itself. The command `recover` needs exactly those. */
export async function resolveRecoveryAddresses(context: RecoveryContext): Promise<readonly string[]> {
  const { host, consumer, runtime } = context;
  const nodes = listRecoveryNodes(context);
  const wereListedByPegasus = !requireRecord(context.params).isDeclared;
  if (wereListedByPegasus) return nodes;

  const { addresses, problems } = await resolveReplicaServers(host, {
    ...consumer,
    replicaServers: [...nodes],
  });
  if (problems.length > 0) throw new Refusal(problems);
  // This query goes to the replica servers, so the shell is run without first selecting a meta server.
  const answer = await runShellQuery(runtime, getShellLocation(context), buildOwnAddressQuery(addresses));
  if (!answer.ok) throw notSentError(context, answer.failure);
  return answer.value;
}
