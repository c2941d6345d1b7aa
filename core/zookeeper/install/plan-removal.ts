/** Plans the removal of an ensemble: stop the followers, then the leader, then remove what was installed. Pure. */
import type { Plan, Stage } from "../../engine/step";
import { UNIT_PATH } from "../config-files";
import type { EnsembleArgs } from "../args";
import { homeOf } from "../args";
import type { EnsembleFacts } from "../observe";
import { stopStep } from "../service/stop";
import { formatServers, type Side } from "../side";
import { FOLDER_ARGUMENTS, OWN_NAMES } from "./own-folders";
import { removeStep } from "./remove";

export function planRemoval(desired: EnsembleArgs, side: Side, facts: EnsembleFacts): Plan {
  const isLeader = (name: string) => facts.leader?.name === name;
  const stops = (leader: boolean): Stage => ({
    phase: "clean up",
    steps: side.servers
      .filter(({ name }) => isLeader(name) === leader)
      .map((server) => stopStep(side, server, { says: leader ? "stop (leader)" : "stop" })),
  });
  const paths = [homeOf(desired), ...(desired.service === "systemd" ? [UNIT_PATH] : [])];
  const folders = FOLDER_ARGUMENTS.map((argument) => ({
    path: desired[argument],
    names: OWN_NAMES[argument],
  }));
  const stages: Stage[] = [
    stops(false),
    stops(true),
    {
      phase: "clean up",
      steps: side.servers.map((server) =>
        removeStep(server, { paths, folders: desired.removeData ? folders : [] }),
      ),
    },
  ];
  return {
    title: `remove ZooKeeper ${desired.version} from ${formatServers(side)}`,
    operation: { kind: "remove" },
    stages: stages.filter((stage) => stage.steps.length > 0),
  };
}
