/** What every function that starts a program on a host needs to know: the connection, sudo, and the host lock. */
import type { HostConnection } from "./connection";
import type { SudoPassword } from "./sudo-password";

export interface ExecContext {
  readonly connection: HostConnection;
  readonly sudo: boolean;
  /** Set only together with `sudo`. */
  readonly sudoPassword?: SudoPassword;
  /** The host lock of the run that starts the commands. */
  readonly hostLock?: HostLock;
}

/** A run's exclusive right to change a host. See host-lock.ts. */
export interface HostLock {
  /** Shuts earlier runs out of the host. Later calls return at once. */
  claim(): Promise<void>;
  /** Claims the host, and waits until no command of an earlier run is running there. Later calls return at once. */
  acquire(): Promise<void>;
  /** The arguments of `enter_turn` in `scripts/enter-turn.sh`. */
  readonly args: readonly [file: string, holder: string];
}
