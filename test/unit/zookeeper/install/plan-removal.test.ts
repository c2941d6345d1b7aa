/** Tests which files are removed with an ensemble, and in which order its servers stop. */
import { planRemoval } from "../../../../core/zookeeper/steps/install/plan-removal";
import { stepsOf } from "../../../../core/engine/step";
import { ensembleOf } from "../../../../core/zookeeper/server/ensemble-of";
import type { EnsembleInput } from "../../inputs";
import { ensemble, serving } from "../samples";

const HOME = "/opt/zookeeper/apache-zookeeper-3.7.1-bin";

function removalOf(change: Partial<EnsembleInput>) {
  const args = ensemble(change);
  const side = ensembleOf("target", args);
  const servers = [serving(side, "zk-new2", "leader")];
  return stepsOf(planRemoval(args, side, { servers, leader: servers[0]!.server }));
}

test("stops the followers before the leader, and removes the release and its unit but not the data", () => {
  const steps = removalOf({ service: "systemd" });
  expect(steps.map(({ id }) => id)).toEqual([
    "stop zk-new1",
    "stop zk-new3",
    "stop zk-new2",
    "remove zk-new1",
    "remove zk-new2",
    "remove zk-new3",
  ]);
  expect(steps[3]?.description).toBe(`remove ${HOME}, /etc/systemd/system/zookeeper.service`);
});

test("removes no unit without systemd, and removes the data only with removeData", () => {
  expect(removalOf({ removeData: true })[3]?.description).toBe(
    `remove ${HOME}, and ZooKeeper's files in /opt/zookeeper/data, /opt/zookeeper/log, /alidata1/log/zookeeper`,
  );
  expect(removalOf({})[3]?.description).toBe(`remove ${HOME}`);
});
