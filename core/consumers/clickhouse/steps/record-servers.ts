/**
 * The step that records each server's `system.clusters` before the write pause. After the repointing, `../side-effects.ts`
 * compares with this record to find lost cluster members and unexpected restarts. A server that does not answer is left out.
 */
import { z } from "zod";
import { askEach } from "../../../engine/ask";
import { groupBy } from "../../../engine/group-by";
import type { Run } from "../../../engine/journal";
import type { Step } from "../../../engine/step";
import { createAlwaysApplyObserver } from "../../../zookeeper/steps/definition/define-step";
import { listServers } from "../server";
import type { ServerFacts } from "../server-facts";
import { readClusterMembers } from "../server-state";
import { defineClickHouseStep, type Subject } from "./define";

export function recordServersStep(subject: Subject, servers: readonly ServerFacts[]): Step {
  const id = getRecordServersStepId(subject.consumer.name);
  return recordServers.step(subject, { id, host: servers[0]?.name, params: {} });
}

function getRecordServersStepId(consumer: string): string {
  return `record servers of ${consumer}`;
}

/** What the step saw on one server. */
export interface Baseline {
  readonly recordedAt: string;
  /** The members of its `system.clusters`. */
  readonly members: readonly string[];
}

/** Reads the step's result from a move's run, by host. A server that did not answer has no entry. */
export function readBaselines(moveRun: Run, consumer: string): ReadonlyMap<string, Baseline> {
  const baselines = new Map<string, Baseline>();
  const record = recordServers.findResult(moveRun, getRecordServersStepId(consumer));
  if (!record) return baselines;
  for (const { hosts, members } of record.views) {
    for (const host of hosts) baselines.set(host, { recordedAt: record.recordedAt, members });
  }
  return baselines;
}

export const recordServers = defineClickHouseStep({
  kind: "ck.recordServers",
  role: "prepare",
  params: z.object({}),
  result: z.object({
    /** When the servers had answered, by the clock of the operator's machine. */
    recordedAt: z.iso.datetime(),
    /** Servers with the same `system.clusters` share an entry, so that the journal does not grow with the square of a fleet. */
    views: z.array(z.object({ hosts: z.array(z.string()), members: z.array(z.string()) })),
  }),
  describe: () => ({ action: "record system.clusters of every server" }),
  observe: createAlwaysApplyObserver("recorded", "not recorded yet"),
  async apply(context) {
    const servers = listServers(context).filter(
      ({ host }) => !context.runtime.state.downHosts.has(host.name),
    );
    const answers: { host: string; members: string[] }[] = [];
    for (const [{ host }, answer] of await askEach(servers, readClusterMembers)) {
      if (answer.state === "known") answers.push({ host: host.name, members: answer.value });
    }
    const views = groupBy(answers, ({ members }) => members.join("\n")).map((group) => ({
      hosts: group.map(({ host }) => host),
      members: group[0].members,
    }));
    return { recordedAt: new Date().toISOString(), views };
  },
});
