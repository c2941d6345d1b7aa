/** Plans going back to the previous configuration files, for servers that did not start or join with their new files. Pure. */
import { listHostNames } from "../../../arguments/hosts";
import type { Plan, Stage } from "../../../engine/step";
import type { EnsembleArgs } from "../../config/args";
import { toEnsemble } from "../../server/build-ensemble";
import { awaitQuorumStep } from "../service/await-quorum";
import { checkAclsStep, restoreStep, startUnchangedStep, stopMemberStep } from "./member-steps";

/**
 * @param names the servers that get their previous files back
 * @param peers the working servers, which they must have joined in the end
 */
export function planRevertFiles(
  args: EnsembleArgs,
  names: readonly string[],
  peers: readonly string[],
): Plan {
  const awaitedServers = toEnsemble("target", args).selectServers([...names, ...peers]);
  // One step waits for all servers. It is shown under the first host.
  const [firstName] = names;
  const waits = firstName === undefined ? [] : [awaitQuorumStep(awaitedServers, { name: firstName })];
  return {
    title: `restore the previous files of ${names.join(", ")}`,
    operation: { kind: "install", isChange: true },
    stages: [
      { phase: "install", steps: names.map((name) => stopMemberStep(args, name)) },
      { phase: "install", steps: names.map((name) => restoreStep(args, name)) },
      { phase: "start", steps: names.map((name) => startUnchangedStep(args, name)) },
      { phase: "start", steps: waits },
      ...names.map((name): Stage => ({
        phase: "start",
        steps: [checkAclsStep(args, name, listHostNames(args.hosts))],
      })),
    ],
  };
}
