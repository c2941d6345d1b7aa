/**
 * Stops a meta server. The backups stop before the primary, so that none takes over the lead. `undo` starts it again
 * and waits until a meta leads, since anyone who is told that the cluster works again may use it at once.
 */
import type { Direction, FenceDirection } from "../../driver";
import { HostUnreachable, ifReachable, isTakenOut, MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { defineStep } from "../../../zookeeper/define-step";
import type { HostAccess, World } from "../../../transports/contract";
import { hostsListOf } from "../config";
import { joinedEnsemble, type JoinedEnsemble } from "../joined-ensemble";
import { observeLoaded } from "../loaded";
import {
  COMES_BACK,
  disableServer,
  LEAD_TIMEOUT_MS,
  restartService,
  serviceOf,
  startService,
  stopService,
  type MetaService,
} from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";
import { overwritingOf, refuseOverwriting, type Overwriting } from "../overwriting";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { namesServers } from "../read/judge";
import { askShell, type ShellPlace } from "../shell";

interface Args extends MetaService, Overwriting, JoinedEnsemble {
  readonly shell: ShellPlace;
}

/** @param direction `comesBack`: see {@link MetaService} */
export function stopMetaStep(
  pegasus: Pegasus,
  meta: MetaFacts,
  direction: FenceDirection & { readonly role: "backup" | "primary"; readonly comesBack?: boolean },
): Step {
  const { desired } = pegasus;
  const { role, comesBack } = direction;
  return stopMeta.step({
    id: `stop meta ${meta.name}`,
    host: meta.name,
    args: { ...argsOf(pegasus, meta, direction), ...overwritingOf(pegasus, direction), comesBack },
    says: `stop (${role} meta): ${desired.stop}${comesBack ? `; ${COMES_BACK}` : ""}`,
    undo: `start: ${desired.start}`,
    lasting: true,
  });
}

/** This step is needed, because the process that recovered never starts duplication or split. */
export function stopRecoveredMetaStep(pegasus: Pegasus, meta: MetaFacts, direction: Direction): Step {
  return stopMeta.step({
    id: stopRecoveredMetaId(meta.name),
    host: meta.name,
    args: argsOf(pegasus, meta, direction),
    says: `stop after the recovery: ${pegasus.desired.stop}`,
  });
}

export function stopRecoveredMetaId(meta: string): string {
  return `stop recovered meta ${meta}`;
}

function argsOf({ desired, facts }: Pegasus, meta: MetaFacts, direction: Direction): Args {
  return {
    shell: facts.shell,
    ...serviceOf(desired, meta),
    ...joinedEnsemble(desired, direction),
    from: hostsListOf(direction.from),
  };
}

export const stopMeta = defineStep<Args>({
  kind: "pg.stop",
  observe: disableServer,
  async apply(work) {
    const { args, host, world } = work;
    // Its host may have booted since the cluster was recorded.
    await refuseOverwriting(world, args, [{ name: host.name, port: args.port }]);
    await stopService(work);
  },
  async undo(work) {
    const { args, host, world } = work;
    await startService(work);
    // Its host may have started it while its file named the other side. The file has been put back since.
    const loaded = await observeLoaded(host, args);
    if (loaded && (!loaded.isCertain || namesServers(loaded.hostsList, args.servers)))
      await restartService(work);
    await waitForLeader(world, host, args.shell);
  },
  /** One meta may be missing if another one leads. */
  async canSkipUndo({ args, step, world }, failure) {
    if (isTakenOut(failure, step.host)) return true;
    if (!(failure instanceof HostUnreachable)) return false;
    return (await ifReachable(askShell(world, args.shell, CLUSTER_INFO)))?.ok === true;
  },
});

/** A meta that has just started does not know yet which one leads. */
async function waitForLeader(world: World, host: HostAccess, shell: ShellPlace): Promise<void> {
  // Ask on this host, too. The shell's own host may be the reason for this undo.
  const place = shell.on === undefined ? shell : { ...shell, others: [...(shell.others ?? []), host.name] };
  const observation = await waitFor(
    async () => {
      const answer = await askShell(world, place, CLUSTER_INFO);
      return { done: answer.ok, found: answer.ok ? "one leads" : formatShellFailure(answer.failure) };
    },
    { timeoutMs: LEAD_TIMEOUT_MS, everyMs: 500 },
  );
  if (observation.done) return;
  throw new MigrationError(
    `${host.name}: ${observation.found} ${LEAD_TIMEOUT_MS / 1000} s after its start, expected a meta that leads. Check its log.`,
  );
}
