/**
 * The polling loop of the steps in `verify-healthy.ts`: waits until a repointed Pegasus cluster passes its verification
 * and serves reads. Each poll verifies the cluster once, and then reads from its tables (`service-probe.ts`).
 *
 * | the last poll found                                  | when polling ends | outcome                 |
 * | ---------------------------------------------------- | ----------------- | ----------------------- |
 * | a verified cluster, and no failed read               | at once           | success                 |
 * | a difference that waiting cannot cure                | at once           | error                   |
 * | a verified cluster, but a once readable table fails  | at the timeout    | error                   |
 * | a verified cluster, but another table cannot be read | at the timeout    | success, with a warning |
 * | a cluster that is not healthy yet                    | at the timeout    | error                   |
 *
 * The wait also fails early if too few replica servers are alive for the cluster ever to become healthy
 * (`server-shortage.ts`).
 */
import { MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import type { ClusterState } from "../facts";
import type { ClusterRecord } from "../record";
import type { ClusterObservation, ClusterVerification } from "../verification-result";
import type { Context } from "./context";
import { ProgressLog } from "./progress-log";
import { ServerShortageWatch } from "./server-shortage";
import { ServiceProbe } from "./service-probe";

interface VerificationRequest {
  /** Verifies the cluster once. */
  observe(): Promise<ClusterObservation>;
  /** The cluster before the move. */
  readonly record?: ClusterRecord;
  /** Appended to the error if a difference is permanent. */
  readonly changedTablesAdvice?: string;
}

interface VerifiedCluster {
  readonly verification: ClusterVerification;
  readonly cluster: ClusterState;
  /** When every partition first had enough replicas for a write, and every table could be read. */
  readonly writableAt: string;
  /** Whether a partition lacked the replicas for a write, or a read failed that had worked before the move. */
  readonly sawOutage: boolean;
  readonly warnings: readonly string[];
}

/** What one poll has found. `found` says what is still wrong. */
type Poll = { readonly found: string } & (
  | { readonly kind: "differs for good" }
  | { readonly kind: "not healthy yet" }
  | { readonly kind: "verified"; readonly verification: ClusterVerification; readonly cluster: ClusterState }
);

/** @throws MigrationError in the cases that the header lists */
export async function waitUntilVerified(
  context: Context,
  request: VerificationRequest,
): Promise<VerifiedCluster> {
  const service = new ServiceProbe(context, request.record);
  const last = await pollUntilDecided(context, request, service);

  if (last.kind === "differs for good") {
    const summary = "the cluster differs from what was expected, and waiting would not change that";
    throw notVerifiedError(`${summary}: ${last.found}`, request.changedTablesAdvice);
  }
  if (last.kind === "not healthy yet" || service.hasLostReadableTable())
    throw notVerifiedError(
      `the Pegasus cluster is not healthy ${context.consumer.healthTimeoutSeconds} s after the metas started: ${last.found}`,
    );

  const { verification, cluster } = last;
  return { verification, cluster, ...service.summarize(cluster) };
}

/** @returns the last poll, which has either decided the outcome or come just before the timeout */
async function pollUntilDecided(
  { consumer, log }: Context,
  { observe, record }: VerificationRequest,
  service: ServiceProbe,
): Promise<Poll> {
  const shortage = new ServerShortageWatch(record?.leaseSeconds ?? 0);
  const progress = new ProgressLog(log);
  const pollOnce = async () => {
    const poll = await judgeObservation(await observe(), shortage, service);
    if (poll.kind !== "differs for good") progress.show(poll.found);
    return { ...poll, done: isDecided(poll, service) };
  };
  return waitFor(pollOnce, { timeoutMs: consumer.healthTimeoutSeconds * 1000, everyMs: 1000 });
}

async function judgeObservation(
  observation: ClusterObservation,
  shortage: ServerShortageWatch,
  service: ServiceProbe,
): Promise<Poll> {
  const { isPermanent, found, cluster, result: verification } = observation;
  if (isPermanent) return { kind: "differs for good", found };
  shortage.throwIfLasting(observation);
  // Clients are usually served long before the cluster is fully healthy, so the reads begin as soon as a leader answers.
  if (cluster) await service.probe(cluster);
  if (!verification || !cluster) return { kind: "not healthy yet", found };
  return { kind: "verified", verification, cluster, found: service.describeFailures() };
}

function isDecided(poll: Poll, service: ServiceProbe): boolean {
  if (poll.kind === "differs for good") return true;
  return poll.kind === "verified" && !service.hasFailedReads();
}

function notVerifiedError(finding: string, furtherAdvice = ""): MigrationError {
  return new MigrationError(
    "pegasus-not-verified",
    `${finding}. Check the metas' logs, and \`ls -d\`, \`nodes -d\`, \`ddd_diagnose\` in Pegasus's shell. Fix the cause, and run the same command again.${furtherAdvice}`,
  );
}
