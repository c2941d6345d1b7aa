/** The options of the methods of a `Server` (`ensemble.ts`). */
import type { HandlerContext } from "../../engine/step";
import type { Host } from "../../host/contract";
import type { ConnectOptions } from "../protocol/client";

/** When a server is checked for being stopped: right after a cutover has killed it, in any other step, or while nobody waits. */
export type StopCheckOccasion = "cutover" | "step" | "preview";

export interface StatusOptions {
  /**
   * Times out after 2 s instead of 10 s. Use it when clients wait and a silent server may count as down.
   * @default false
   */
  readonly quick?: boolean;
  /** The host to connect from, using the server's client address. @default the server's own host */
  readonly from?: Host;
  /** Overrides the address to connect to. */
  readonly address?: string;
  /** Overrides the port to connect to, for an address that forwards to this server. */
  readonly port?: number;
}

export type Reporter = Pick<HandlerContext<unknown>, "log" | "warn">;

export interface StartOptions {
  /**
   * Also removes the firewall rule that keeps clients out of a server while it receives a live copy (`closed.ts`). The
   * other ensemble must no longer accept writes.
   * @default the rule stays
   */
  readonly opens?: boolean;
  /** Shortens the wait for the server's answer. @default 60 s, or the time to join if its port is open */
  readonly timeoutMs?: number;
  /** Gives the server a long interval for deleting containers and TTL znodes (`server/expiry.ts`). @default false */
  readonly suspendsExpiry?: boolean;
  /** Whether a move has just written the server's files, so that their ACLs need no check (`acl-loss.ts`). @default false */
  readonly isOnFreshCopy?: boolean;
  /** Is told about a repair of those ACLs. */
  readonly reporter?: Reporter;
}

export interface StopOptions {
  /** First prevents the server from starting (`disable.ts`), so that no supervisor restarts it. @default false */
  readonly disable?: boolean;
  /** Sends SIGKILL before running the stop command, so that a leader's followers notice at once. @default false */
  readonly kill?: boolean;
  /**
   * Returns as soon as the process has exited, which shortens the write pause. The next start waits for the stop
   * command instead.
   * @default false
   */
  readonly detach?: boolean;
}

/** The address at which followers connect to a leader: `server.N=address:port:…`. */
export interface QuorumAddress {
  readonly address: string;
  readonly port: number;
  /** Whether the leader requires TLS or a login from the servers that join it. @default false */
  readonly isSecured?: boolean;
}

export interface ServerConnectOptions extends ConnectOptions {
  /** Also connects to a destination that a firewall rule keeps closed to clients. @default false */
  readonly reachesClosedPort?: boolean;
}
