/** Defines {@link Host}: all that this package can do on a remote machine. The errors of every method include the host's name. */
import type { Duplex, Readable } from "node:stream";
import type {
  CommandOptions,
  HeldProcess,
  ProgramOptions,
  QueryOptions,
  RunOptions,
  RunResult,
  Script,
  ShellText,
} from "./commands";
import type { ByteRange, FileOptions, ReadOptions, StreamOptions, WrittenFile } from "./files";

export interface Host extends HostCommands, HostFiles, HostLocking, RecordedNames {
  /** The short name, for example `zk1`. */
  readonly name: string;
  /** The address that other servers and clients use. */
  readonly address: string;
  /**
   * The IP address of its SSH server. Absent if SSH dials a host name or a port other than 22, which may be forwarded
   * to another machine.
   */
  readonly sshAddress?: string;
  /**
   * A TCP connection that the host makes to `address` (default: the host's own address).
   * Rejects with {@link DialFailed}.
   */
  dial(port: number, address?: string): Promise<Duplex>;
  /** @param options.keepInPool keeps the connection in the connection pool for the next operation */
  close(options?: { readonly keepInPool?: boolean }): Promise<void>;
}

/** Runs programs and scripts. A _script_ is a `.sh` file of this package, with named parameters and a typed result. */
interface HostCommands {
  /** Runs a program that is installed on the host, and returns its raw output. Its arguments are not read by a shell. */
  run(argv: readonly string[], options?: ProgramOptions): Promise<RunResult>;
  /** Runs a script that changes the host. @throws CommandFailed for an exit code that `options` does not accept */
  exec<Params, Result>(
    script: Script<Params, Result>,
    params: NoInfer<Params>,
    options?: RunOptions & CommandOptions,
  ): Promise<Result>;
  /**
   * Runs a script that only reads. Also verifies that the script ran to its end, so that truncated output is never
   * mistaken for an empty result.
   *
   * Concurrent queries share one round trip and run one after another. A script that waits or takes seconds would hold
   * up the others, so set `ownChannel` for it.
   * @throws CommandFailed for an exit code that `options` does not accept, or for incomplete output
   */
  query<Params, Result>(
    script: Script<Params, Result>,
    params: NoInfer<Params>,
    options?: QueryOptions,
  ): Promise<Result>;
  /**
   * Runs a shell command that the user wrote. Its text is in the arguments of no process, so a `pkill -f` in it does not
   * kill the shell that runs it. On a timeout, the command and everything it started are ended, with exit code 124.
   */
  userCommand(command: string, options?: CommandOptions): Promise<RunResult>;
  /**
   * Starts a script that runs until it is released or the connection is lost, for example to hold a lock. It receives a
   * dot on standard input every five seconds. Resolves when it prints its first line.
   * @param input what the script reads first. Unlike arguments, this is hidden from `ps` and `pkill -f`.
   */
  spawn<Params>(
    script: Script<Params, unknown>,
    params: NoInfer<Params>,
    input?: string,
  ): Promise<HeldProcess>;
  /**
   * Starts the shells and the cutover's agent in advance, so that calls during the write pause need not wait for a process to start.
   * @param upcoming requests to the agent. They are sent now, so that it only has to be told to run them later. @default none
   */
  warmUp(upcoming?: readonly ShellText[]): Promise<void>;
}

/**
 * Reads and writes files. These methods usually run as root, and a service's user could plant a symbolic link that leads them to a
 * file which that user cannot access, such as /etc/shadow. So a link is _untrusted_ if it belongs to another user, and leads to
 * something that this user does not own (`../safe-paths.ts`).
 */
interface HostFiles {
  /**
   * The content of a file; undefined when there is no such file. Refuses files above 8 MiB, or 64 MiB for our own records.
   * A path through an untrusted link is read with the rights of the link's owner. A path below `/proc/PID/root` or `/proc/PID/cwd`
   * is read with the rights of that process.
   * @param processUid for such a path, the real uid that the process had when it was found. The read fails if it has another by now.
   * @throws Refusal if the link's owner cannot read the file
   */
  readFile(path: string, processUid?: number): Promise<Buffer | undefined>;
  /** The bytes from `start` to the end of the file, as it is when the read begins. */
  readStream(path: string, options?: ReadOptions): Promise<Readable>;
  /**
   * A part of a file, in one round trip. It is shorter at the end of the file, and undefined when there is no such
   * file.
   */
  readRange(path: string, range: ByteRange): Promise<Buffer | undefined>;
  /**
   * Writes a temporary file, syncs it and renames it. If the path is a link, its target is replaced.
   * @throws Refusal if the path leads through an untrusted link
   */
  writeFile(path: string, content: string | Buffer, options?: FileOptions): Promise<WrittenFile>;
  /** Like {@link writeFile}, but for content of any size. */
  writeStream(path: string, content: AsyncIterable<Buffer>, options?: StreamOptions): Promise<WrittenFile>;
  /**
   * Appends to a file, and resolves when it is synced. A missing directory is created, with access for its owner only.
   * Links are not checked for each call, so no other user may control the path.
   */
  append(path: string, content: string): Promise<void>;
}

/** The _host lock_ lets only the latest run change a host (`../ssh/host-lock.ts`). */
interface HostLocking {
  /**
   * Returns a _locked view_ of this host. Its commands wait for the commands of earlier runs to end, and fail once a later run has
   * claimed the host. There are two exceptions: `readRange` does not wait for the lock, and `append` does not wait but does fail.
   *
   * The view shares the connection of this host, so closing either closes both.
   */
  withHostLock(options: HostLockOptions): Host;
  /**
   * On a locked view, makes the host refuse the commands and appends of earlier runs. The view also does this by itself when it is
   * first used. On a `Host` that is no locked view, this does nothing.
   * @throws HostClaimed if a later run has claimed the host
   */
  claim(): Promise<void>;
  /** Aborted when the run has lost its lock. Present only on a locked view. */
  readonly lockLost?: AbortSignal;
}

export interface HostLockOptions {
  /** A file on the host that names the owner. Its directory is created if it is missing. */
  readonly file: string;
  /** A one-line name that is unique to the run. */
  readonly owner: string;
  /** The fencing token: a positive integer that is higher than that of every earlier run. */
  readonly token: number;
  /** Aborted when another run may have begun. Connections through the host then end, and it is not claimed. @default never */
  readonly lost?: AbortSignal;
  /** How long to wait for commands of earlier runs. @default 120 */
  readonly lockTimeoutSeconds?: number;
  /** Reports what the run is waiting for. */
  log?(line: string): void;
}

/**
 * Operators may point the old servers' names at the new hosts, and a rollback must still find the old machines. So a migration
 * records at its first move what the names resolve to (`../address-record.ts`). These fields are this host's part of that record.
 */
interface RecordedNames {
  /** What the names resolved to on this very host. On zk1, that may be `{ zk1: ["127.0.1.1"], zk2: ["10.0.0.2"] }`. @default none */
  readonly recordedAddresses?: AddressTable;
  /** The IP addresses by which the servers know each other. The same on every host: `{ zk1: ["10.0.0.1"], zk2: ["10.0.0.2"] }`. */
  readonly serverAddresses?: AddressTable;
  /** The servers' names that this host's /etc/hosts had then, which tells them from lines that were added later. @default none */
  readonly recordedHostsFile?: readonly string[];
  /**
   * Set if the record lacks this host, so that SSH has to dial this name instead of a recorded address. If the host then fails, the
   * error can point out that the name may lead to another machine by now.
   */
  readonly unrecordedName?: string;
}

/** The IP addresses of each name. */
export type AddressTable = Readonly<Record<string, readonly string[]>>;
