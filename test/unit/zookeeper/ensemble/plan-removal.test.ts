/** What is removed together with an ensemble, and what stays. */
import { planRemoval } from "../../../../core/zookeeper/install/plan-removal";
import { stepsOf } from "../../../../core/engine/step";
import { sideOfManaged } from "../../../../core/zookeeper/side";
import type { EnsembleInput } from "../../inputs";
import { ensemble, serving } from "../samples";

function removalOf(change: Partial<EnsembleInput>) {
  const desired = ensemble(change);
  const side = sideOfManaged(desired);
  const servers = [serving(side, "zk-new2", "leader")];
  return stepsOf(planRemoval(desired, side, { servers, leader: servers[0]!.server }));
}

test("followers stop first, the leader last; the data stays, the release and its unit go", () => {
  const steps = removalOf({ service: "systemd" });
  expect(steps.map(({ id }) => id)).toEqual([
    "stop zk-new1",
    "stop zk-new3",
    "stop zk-new2",
    "remove zk-new1",
    "remove zk-new2",
    "remove zk-new3",
  ]);
  expect(steps[0]?.args["stop"]).toBe("systemctl stop zookeeper");
  expect(steps[3]?.args["paths"]).toEqual([
    "/opt/zookeeper/apache-zookeeper-3.7.1-bin",
    "/etc/systemd/system/zookeeper.service",
  ]);
});

test("without systemd there is no unit to remove; the data goes where that is asked for", () => {
  expect(removalOf({ removeData: true })[3]?.args).toMatchObject({
    paths: ["/opt/zookeeper/apache-zookeeper-3.7.1-bin"],
    folders: [
      { path: "/opt/zookeeper/data" },
      { path: "/opt/zookeeper/log" },
      { path: "/alidata1/log/zookeeper" },
    ],
  });
  expect(removalOf({})[3]?.args["folders"]).toEqual([]);
});
