/**
 * Writes each file that will be edited with its present content, in the same way as the later edit. So we find a file
 * that cannot be replaced before any writer is fenced. It also records the files, in case the server is down later.
 */
import type { Direction } from "../../driver";
import { Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { readEdited, rewrite } from "../../../journal/originals";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import { loginArgs, serverOf, type LoginArgs } from "../asked-server";
import { noPlace } from "../check-configuration";
import { readConfiguration, searchArgs, writeRecord, type SearchArgs } from "../configuration";
import type { ClickHouseArgs } from "../args";
import type { ReplicaServerFacts } from "../observe";
import { formatEdited } from "./edit-config";

export interface Trial extends Direction {
  /** `again` is right before the fence. */
  readonly when: "first" | "again";
}

export function tryEditStep(desired: ClickHouseArgs, server: ReplicaServerFacts, trial: Trial): Step {
  return tryEdit.step({
    id: `try to edit ${desired.name} ${server.name} ${trial.when}`,
    host: server.name,
    args: { ...loginArgs(desired), ...searchArgs(desired, trial) },
    says: `write ${formatEdited(desired, server)} as it is: whether it can be replaced`,
  });
}

export const tryEdit = defineStep<LoginArgs & SearchArgs>({
  kind: "ck.tryEdit",
  observe: runsOnce("it was written", "not tried yet"),
  async apply(work) {
    const { host, world } = work;
    const search = { ...work.args, migration: world.migration };
    const configuration = await readConfiguration(serverOf(work), search);
    const { unread, edited } = configuration;
    if (unread) throw unread;
    if (edited.length === 0) throw new Refusal([noPlace({ name: host.name, configuration }, "migration")]);
    for (const { path } of edited) {
      const file = { host, migration: world.migration, path };
      await rewrite(file, await readEdited(file, "ClickHouse's configuration"));
    }
    await writeRecord(host, search, edited);
  },
});
