/**
 * The requests with which `fence.ts` drives the fence of a server during a cutover. `fence_requests.py` carries them out on the
 * host.
 *
 * A request is sent like a script, with `host.exec`. `encode` turns its parameters into the JSON that the agent receives.
 * The agent answers with a `result`, or with a `refusal` that says why the fence does not
 * allow the request. `parse` turns that answer into what the caller gets.
 */
import { beginForwardingScript, type DestinationParams } from "../../../host/firewall/forwarding";
import { defineScript, renderCommand } from "../../../host/script";
import { parseFileName, parseFileZxid } from "../../protocol/files/file-name";
import { defineAgentRequest, ignoreAnswer, type AgentAnswer } from "./agent";
import { buildFenceSettings, getProxyMark, type FenceParams } from "./settings";

/** Stores the fence's settings on the host, and starts its watchdogs. Returns the refusal, if any. */
export const armRequest = defineAgentRequest({ name: "arm", encode: buildFenceSettings, parse: getRefusal });

/** Suspends the server under a lease, and reads its files. */
export const freezeRequest = defineAgentRequest({
  name: "freeze",
  encode: (params: FreezeParams) => params,
  parse: parseFreezeAnswer,
});

/** Disables the frozen server, and blocks its ports. Returns the refusal, if any. */
export const pinRequest = defineAgentRequest({
  name: "pin",
  encode: (params: FenceParams) => params,
  parse: getRefusal,
});

/** Begins to forward the client port if asked to, resets the clients' connections, and kills the server. */
export const commitRequest = defineAgentRequest({
  name: "commit",
  encode: encodeCommit,
  parse: ignoreAnswer,
});

/** Undoes the freeze and the pin. Returns whether the process that was frozen is gone. */
export const releaseRequest = defineAgentRequest({
  name: "release",
  encode: (params: FenceParams) => params,
  parse: ({ result }: AgentAnswer<boolean>) => ({ hasExited: result === true }),
});

/** Removes the fence of a server that stays stopped. Returns whether the server was frozen or killed. */
export const removeFenceRequest = defineAgentRequest({
  name: "remove",
  encode: (params: FenceParams) => params,
  parse: ({ result }: AgentAnswer<boolean>) => result === true,
});

/** `fence.py` describes the states. */
export type FenceState = "armed" | "frozen" | "pinning" | "pinned" | "releasing" | "committed";

/** An ordinary script, which needs no agent. Returns undefined if the server has no fence. */
export const readFenceScript = defineScript<{ port: number }>(__dirname, "read-state.sh").returning(
  (output) => {
    const state = output.first("state");
    const attempt = output.first("attempt");
    return state && attempt ? { state: state as FenceState, attempt } : undefined;
  },
);

function getRefusal({ refusal }: AgentAnswer<never>): string | undefined {
  return refusal;
}

interface FreezeParams extends FenceParams {
  readonly leaseCentiseconds: number;
  /** The part of a transaction log to send with the answer, which saves a round trip in the write pause. */
  readonly window?: { readonly name: string; readonly offset: number; readonly length: number };
}

/** What a server had on its disk when it froze. */
export interface FrozenFiles {
  /** The epoch of the last leader that the server synced with. Undefined if it has never had one. */
  readonly epoch?: bigint;
  /** The names of its transaction logs, in zxid order. */
  readonly logs: readonly string[];
  /** The bytes of the requested window. Undefined if there are none, because that may mean that the read has failed. */
  readonly window?: Buffer;
}

/** {@link FrozenFiles} as the agent sends them. */
interface FrozenFilesJson {
  /** In decimal. */
  readonly epoch: string | null;
  readonly logs: readonly string[];
  /** In Base64. */
  readonly window: string;
}

function parseFreezeAnswer({
  result,
  refusal,
}: AgentAnswer<FrozenFilesJson>): FrozenFiles & { refusal?: string } {
  const logs = (result?.logs ?? []).filter((name) => parseFileName(name)?.kind === "log");
  return {
    refusal,
    epoch: result?.epoch ? BigInt(result.epoch) : undefined,
    logs: logs.toSorted((a, b) => (parseFileZxid(a) < parseFileZxid(b) ? -1 : 1)),
    window: result?.window ? Buffer.from(result.window, "base64") : undefined,
  };
}

export interface CommitParams extends FenceParams {
  /** The ports whose connections are reset. */
  readonly clientPorts: readonly number[];
  /** Set if the host must forward its client port to the new ensemble. */
  readonly forwarding?: DestinationParams;
}

function encodeCommit({ forwarding, ...params }: CommitParams): object {
  const withoutForwarding = { ...params, ...getProxyMark(params.port) };
  if (!forwarding) return withoutForwarding;
  return {
    ...withoutForwarding,
    // The agent switches the prepared forwarding on by itself, through the files in this folder.
    stateFolder: forwarding.stateFolder,
    // If it cannot, it runs this script. The destination was resolved before the write pause, and is not looked up again.
    beginForwardingScript: renderCommand(beginForwardingScript, { ...forwarding, keepsDestination: true }),
  };
}
