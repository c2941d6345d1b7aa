/**
 * Builds the settings with which a server's fence is armed. The host stores them as JSON until the fence ends. They include the
 * shell text of every script that the fence may run, so that the host's watchdog processes can undo a pin even if this tool is
 * gone.
 *
 * A pin disables the server and blocks its ports. Clients wait for it, so the agent first tries to do both without starting a
 * program, from the data in the settings. The scripts `disable` and `block` are its fallbacks.
 */
import {
  applyRulesScript,
  removeRulesScript,
  toApplyRulesParams,
  toRemoveRulesParams,
} from "../../../host/firewall";
import { renderNft } from "../../../host/firewall/nft";
import { PROXIED_MARK, type Ruleset } from "../../../host/firewall/ruleset";
import { defineScript, renderCommand } from "../../../host/script";
import {
  disableServerScript,
  enableServerScript,
  formatDisabledNotice,
  isDisabledScript,
  type StoppedServer,
} from "../disable";
import { getMarkFile } from "../forwarding-rules";

/** Identifies a fence. */
export interface FenceParams {
  /** The server's client port. */
  readonly port: number;
  /** The random id of this attempt at a cutover. */
  readonly attempt: string;
}

export interface ArmParams extends FenceParams {
  /** The server's processes. Empty if it is not running. */
  readonly pids: readonly number[];
  readonly server: StoppedServer;
  /** The `dataDir` of a server that may run in a container, by which its process is found. */
  readonly containedWith?: string;
  /** The firewall rules that block the server's ports at the pin. Without them, the pin kills the server instead. */
  readonly ruleset?: Ruleset;
}

interface FenceSettings extends FenceParams, ProxyMark, FenceScripts {
  readonly pids: readonly number[];
  /** Whether the server is the only member of its ensemble. Disabling it then leaves its `myid` alone. */
  readonly alone: boolean;
  /** The text of the invalid transaction log that disables the server. */
  readonly notice: string;
  /** The ruleset as commands for the nftables library. */
  readonly nftInput?: string;
}

/** The firewall mark by which the packets of the forwarding proxy are told from those of clients. */
interface ProxyMark {
  /** The default. */
  readonly mark: string;
  /** The file in which a host records that it uses another mark. */
  readonly markFile: string;
}

/** Each value is a shell text. */
interface FenceScripts extends FirewallScripts {
  /** Prints the real paths of the server's data directories. */
  readonly resolve: string;
  /** Prints the pids that listen on the client port. */
  readonly findServers: string;
  readonly disable: string;
  readonly isDisabled: string;
  readonly enable: string;
}

interface FirewallScripts {
  /** Applies the ruleset. If this fails, the pin kills the server. */
  readonly block: string;
  /** Removes the ruleset, if it is there. */
  readonly unblock: string;
  /** Removes a ruleset that is known to have been applied, and fails unless it sees that the rules are gone. */
  readonly unblockApplied: string;
}

export function buildFenceSettings(params: ArmParams): FenceSettings {
  const { port, attempt, pids, server, ruleset } = params;
  return {
    port,
    attempt,
    pids,
    ...getProxyMark(port),
    alone: server.alone,
    notice: formatDisabledNotice(server.dataLogDir),
    nftInput: ruleset && renderNft(ruleset),
    ...renderScripts(params),
  };
}

export function getProxyMark(port: number): ProxyMark {
  return { mark: PROXIED_MARK, markFile: getMarkFile(port) };
}

function renderScripts({ port, server, containedWith, ruleset }: ArmParams): FenceScripts {
  const directories = { dataDir: server.dataDir, dataLogDir: server.dataLogDir };
  return {
    resolve: renderCommand(resolveDirectoriesScript, directories),
    findServers: renderCommand(findServersScript, { port, containedWith }),
    disable: renderCommand(disableServerScript, server),
    isDisabled: renderCommand(isDisabledScript, server),
    enable: renderCommand(enableServerScript, directories),
    ...(ruleset ? renderFirewallScripts(ruleset) : SCRIPTS_WITHOUT_RULESET),
  };
}

function renderFirewallScripts(ruleset: Ruleset): FirewallScripts {
  const removal = toRemoveRulesParams(ruleset);
  return {
    block: renderCommand(applyRulesScript, toApplyRulesParams(ruleset)),
    unblock: renderCommand(removeRulesScript, { ...removal, wasApplied: false }),
    unblockApplied: renderCommand(removeRulesScript, { ...removal, wasApplied: true }),
  };
}

/** The shell commands `false` and `true`: blocking always fails, and unblocking has nothing to do. */
const SCRIPTS_WITHOUT_RULESET: FirewallScripts = { block: "false", unblock: "true", unblockApplied: "true" };

const resolveDirectoriesScript = defineScript<{ dataDir: string; dataLogDir: string }>(
  __dirname,
  "resolve-directories.sh",
);

const findServersScript = defineScript<{ port: number; containedWith?: string }>(
  __dirname,
  "find-servers.sh",
);
