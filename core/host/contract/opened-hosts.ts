/** What an operation has at hand once it has connected to its hosts. */
import type { CommandEnvironment, RunResult } from "./commands";
import type { Host } from "./host";

/** The opened hosts of one operation, the user's commands, and secrets. */
export interface Connections {
  /** @throws Refusal when there is no host of that name */
  host(name: string): Host;
  /** The names of all hosts: the source's, then the target's, then the consumers'. */
  readonly hostNames: readonly string[];
  /** Runs a user's command on its host, and checks exit code and output. @throws CommandFailed */
  command(command: UserCommand, options?: UserCommandOptions): Promise<RunResult>;
  /** A secret by its name: `clickhouse/password`. Steps use this, because plans must not contain secrets. */
  secret(name: string): string | undefined;
  /** Name of the migration, and of its directory on every host. */
  readonly migration: string;
  /** Aborted when the lock is lost, or just before the hosts are closed. A step's background work stops then. */
  readonly ending: AbortSignal;
}

export type HostsByName = Pick<Connections, "host" | "hostNames">;

/** A shell command that the user wrote. */
export interface UserCommand {
  readonly run: string;
  /** Short name of the host to run it on. @default the machine that runs Pulumi */
  readonly on?: string;
  /** @default 60 */
  readonly timeoutSeconds?: number;
  /** A regular expression that its standard output must match. @default none */
  readonly expect?: string;
}

export interface UserCommandOptions {
  /** @default none */
  readonly env?: CommandEnvironment;
  /** Receives the standard output once the command has ended, even if it has failed. */
  readonly onOutput?: (stdout: string) => void;
}
