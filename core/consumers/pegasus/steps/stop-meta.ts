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
import { isFree } from "../../../zookeeper/service/stop-server";
import { askConfig } from "../ask-config";
import { hostsListOf } from "../config";
import { LEAD_TIMEOUT_MS, serviceOf, startService, stopService, type MetaService } from "../meta-service";
import type { MetaFacts, Pegasus } from "../observe";
import { overwritingOf, refuseOverwriting, type Overwriting } from "../overwriting";
import { formatShellFailure } from "../read/answer";
import { CLUSTER_INFO } from "../read/cluster-info";
import { namesServers } from "../read/judge";
import { askShell, type ShellPlace } from "../shell";

interface Args extends MetaService, Overwriting {
  readonly shell: ShellPlace;
  /** The servers that the cluster moves to. */
  readonly other: string;
}

export function stopMetaStep(
  pegasus: Pegasus,
  meta: MetaFacts,
  direction: FenceDirection & { readonly role: "backup" | "primary" },
): Step {
  const { desired } = pegasus;
  return stopMeta.step({
    id: `stop meta ${meta.name}`,
    host: meta.name,
    args: { ...argsOf(pegasus, meta, direction), ...overwritingOf(pegasus, direction) },
    says: `stop (${direction.role} meta): ${desired.stop}`,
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

function argsOf({ desired, facts }: Pegasus, meta: MetaFacts, { from, to }: Direction): Args {
  return {
    shell: facts.shell,
    ...serviceOf(desired, meta),
    from: hostsListOf(from),
    other: hostsListOf(to),
  };
}

export const stopMeta = defineStep<Args>({
  kind: "pg.stop",
  observe: ({ args, host }) => isFree({ host, port: args.port }),
  async apply({ args, host, world }) {
    // Its host may have booted since the cluster was recorded.
    await refuseOverwriting(world, args, [{ name: host.name, port: args.port }]);
    await stopService(host, args);
  },
  async undo({ args, host, world }) {
    // Its host may have booted while its file named the other side. The file has been put back since.
    const loaded = await askConfig({ host, port: args.port }, "hosts_list");
    if (loaded && namesServers(loaded, args.other)) await stopService(host, args);
    if ((await isFree({ host, port: args.port })).done) await startService(host, args);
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
