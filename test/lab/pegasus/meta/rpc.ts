/**
 * The RPC handlers of a meta in each role. A follower names the leader. A leader that waits for `recover` accepts
 * beacons and `start-recovery`. It answers everything else with ERR_UNDER_RECOVERY, even calls that change nothing.
 */
import type { RpcHandlers } from "../server/http-server";
import type { ErrorCode } from "../server/protocol";
import type { Leader } from "./leader";

export function buildFollowerHandlers(leader: () => string | undefined): RpcHandlers {
  return {
    ...buildHandlersWithSameReply(() => ({ err: "ERR_FORWARD_TO_OTHERS", leader: leader() })),
    beacon: () => ({ err: "ERR_OK", isMaster: false, primary: leader() ?? "" }),
  };
}

export function buildAwaitingRecoveryHandlers(): RpcHandlers {
  return buildHandlersWithSameReply(() => ({ err: "ERR_UNDER_RECOVERY" }));
}

export function buildLeaderHandlers(leader: Leader): RpcHandlers {
  return {
    "control-meta": (request) => leader.setMetaLevel(request),
    "create-app": (request) => leader.createApp(request),
    "drop-app": (request) => leader.dropApp(request),
    "rename-app": (request) => leader.renameApp(request),
    "set-envs": (request) => leader.setEnvs(request),
    "add-node-data": (request) => leader.addBackupPolicyOrDuplication(request),
    "config-sync": (request) => leader.handleConfigSync(request),
    "update-config": (request) => leader.updatePartitionConfig(request),
  };
}

function buildHandlersWithSameReply(reply: () => { err: ErrorCode; leader?: string }): RpcHandlers {
  return {
    view: reply,
    "control-meta": reply,
    "create-app": reply,
    "drop-app": reply,
    "rename-app": reply,
    "set-envs": reply,
    "add-node-data": reply,
    "config-sync": reply,
    "update-config": reply,
    "start-recovery": reply,
  };
}
