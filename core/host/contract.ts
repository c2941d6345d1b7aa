/**
 * Defines {@link Host}: the operations on a remote host, which are running programs, reading and writing files, and opening
 * connections. The interface comes first, followed by the types of its methods, and by the set of hosts that an
 * operation opens.
 *
 * The ZooKeeper, ClickHouse and Pegasus code reaches hosts only through these types, so tests can substitute an
 * in-memory host. Quoting, timeouts, sudo and host keys are all handled in `ssh/`.
 *
 * Two terms recur. A _script_ is a `.sh` file of this package with named parameters and a typed result (`script.ts`). The
 * _host lock_ lets only the latest run change a host (`ssh/host-lock.ts`).
 */
import type { Duplex, Readable } from "node:stream";

// The rest of the contract: how a host is declared, how a service on it is addressed, and the errors of connecting.
export * from "./connect-errors";
export * from "./connection-args";
export * from "./endpoint";

/**
 * A remote host. The errors of every method include the host's name. No file method lends the login's rights to another
 * user's link: see `safe-paths.ts`.
 */
export interface Host {
  /** The short name, for example `zk1`. */
  readonly name: string;
  /** The address that other servers and clients use. */
  readonly address: string;
  /**
   * The IP address of its SSH server. Absent if SSH dials a host name or a port other than 22, which may be forwarded
   * to another machine.
   */
  readonly sshAddress?: string;

  // Operators may point the old servers' names at the new hosts, and a rollback must still find the old machines. So a
  // migration records at its first move what the names resolve to (`address-record.ts`). The next four fields concern
  // that record.

  /** What the servers' names resolved to on this host. @default none */
  readonly recordedAddresses?: AddressTable;
  /** For each server's `address`, the IP addresses that it resolved to on any of the servers' hosts. */
  readonly serverAddresses?: AddressTable;
  /** Those of the servers' names that this host's /etc/hosts had. @default none */
  readonly recordedHostsFile?: readonly string[];
  /** The name that SSH dials, if the record lacks this host. Such a name may lead to another machine by now. */
  readonly unrecordedName?: string;

  /** Aborted when the run has lost its lock. Present only on a host that {@link withHostLock} has returned. */
  readonly lockLost?: AbortSignal;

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
   * Starts persistent programs on the host, which make later calls faster. Call this before the write pause.
   * @param upcoming requests to the resident program, the Python process that stays on the host (`resident.ts`). They
   * are sent to it now, so that it only has to be told to run them later. @default none
   */
  warmUp(upcoming?: readonly ShellText[]): Promise<void>;
  /**
   * The content of a file; undefined when there is no such file. Refuses files above 64 MiB.
   * A path through another user's link to something that is not theirs is read with that user's rights, and a path below
   * `/proc/PID/root` or `/proc/PID/cwd` with the rights of that process.
   * @param processUid the real uid that this process had when it was found. The read fails if it has another by now.
   * @throws Refusal if the link's owner cannot read the file
   */
  readFile(path: string, processUid?: number): Promise<Buffer | undefined>;
  /** The bytes from `start` to the end of the file, as it is when the read begins. */
  readStream(path: string, options?: ReadOptions): Promise<Readable>;
  /**
   * A part of a file, in one round trip. It is shorter at the end of the file, and undefined when there is no such
   * file. This does not wait for the host lock.
   */
  readRange(path: string, range: ByteRange): Promise<Buffer | undefined>;
  /**
   * Writes a temporary file, syncs it and renames it. If the path is a link, its target is replaced.
   * @throws Refusal if the path leads through another user's link to something that is not theirs (`safe-paths.ts`)
   */
  writeFile(path: string, content: string | Buffer, options?: FileOptions): Promise<WrittenFile>;
  /** Like {@link writeFile}, but for content of any size. */
  writeStream(path: string, content: AsyncIterable<Buffer>, options?: StreamOptions): Promise<WrittenFile>;
  /**
   * Appends to a file, and resolves when it is synced. A missing directory is created, with access for its owner only.
   * Under the host lock, this fails once a later run has claimed the host, but does not wait for earlier runs' commands.
   * Links are not checked for each call, so no other user may control the path.
   */
  append(path: string, content: string): Promise<void>;
  /**
   * A TCP connection that the host makes to `address` (default: the host's own address).
   * Rejects with {@link DialFailed}.
   */
  dial(port: number, address?: string): Promise<Duplex>;
  /**
   * Returns a view of this host whose commands run under the host lock: they wait for the commands of earlier runs to
   * end, and fail once a later run has taken the lock. Both views share one connection, so closing either closes both.
   */
  withHostLock(options: HostLockOptions): Host;
  /**
   * Makes the host refuse the commands and appends of earlier runs. A view under the host lock does this by itself at its
   * first use, and any other host does nothing.
   * @throws HostClaimed if a later run has claimed the host
   */
  claim(): Promise<void>;
  /** @param options.keepInPool keeps the connection in the connection pool for a few seconds, for the next operation */
  close(options?: { readonly keepInPool?: boolean }): Promise<void>;
}

export interface RunOptions {
  /** Standard input of the command. @default empty */
  readonly stdin?: string | Buffer;
  /** Milliseconds that the command may take. After that its channel is closed. @default 30000 */
  readonly timeoutMs?: number;
  /** Accepted exit codes. Any other code throws {@link CommandFailed}. @default [0] */
  readonly accept?: readonly number[] | "any";
}

export type QueryOptions = SharedShellQueryOptions | OwnChannelQueryOptions;

/** A query normally runs in a shell that it shares with others, and has the default time limit. */
interface SharedShellQueryOptions extends Omit<RunOptions, "timeoutMs"> {
  readonly ownChannel?: false;
}

/** A query that starts a new command on an SSH channel of its own, where it holds up no other query. */
interface OwnChannelQueryOptions extends RunOptions {
  readonly ownChannel: true;
  readonly timeoutMs: number;
}

export interface ProgramOptions extends RunOptions {
  /** Whether the program changes nothing, so that it can run together with queries. @default false */
  readonly onlyReads?: boolean;
}

export interface RunResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** The text for `sh -c`, and its arguments from `$1` on. */
export interface ShellText {
  readonly text: string;
  readonly args: readonly string[];
  /** Set if the text only starts a program that stays on the host, to which this request goes. See `resident.ts`. */
  readonly request?: ResidentRequest;
}

export interface ResidentRequest {
  /** The Python modules of the program that stays on the host. */
  readonly sources: readonly (readonly [name: string, source: string])[];
  readonly name: string;
  readonly params: object;
}

/** A shell script of this package. See `script.ts`. */
export interface Script<Params, Result> {
  /** The file name, for error messages and for fakes. */
  readonly name: string;
  /** Whether the script runs as {@link Host.userCommand} does. */
  readonly runsUserCommand: boolean;
  /**
   * Whether checks that run together, as in a preflight, may share a cached result. See `engine/observation.ts`.
   * @default false
   */
  readonly isShared?: boolean;
  render(params: Params): ShellText;
  parse(result: RunResult): Result;
}

export interface CommandOptions extends Omit<RunOptions, "stdin"> {
  /**
   * Whether the command usually ends within seconds, which allows it to run in the shell of {@link Host.warmUp}.
   * @default false
   */
  readonly isBrief?: boolean;
  /**
   * Whether the command must run to its end if the connection is lost. Otherwise its next output would kill it with
   * SIGPIPE. Both of its streams then arrive as standard output. Not with `isBrief`.
   * @default false
   */
  readonly survivesDisconnect?: boolean;
}

/**
 * Without `mode`, a replaced file keeps its mode, owner, ACL, SELinux label and other extended attributes, or else the write
 * fails. With `mode`, it gets that mode and `owner`, and keeps as much of the rest as the host allows.
 */
export interface FileOptions {
  /** Octal string, for example "0640". @default "0644" for a new file */
  readonly mode?: string;
  /** `user` or `user:group`. @default the login user, or root if the host has `sudo` */
  readonly owner?: string;
}

export interface StreamOptions extends FileOptions {
  /**
   * Returns the content's SHA-256 in hex once the content has ended, so that one computation serves several hosts.
   * @default it is computed for this host
   */
  readonly getSha256?: () => string;
}

export interface ReadOptions {
  /** @default 0 */
  readonly start?: number;
  /**
   * Leaves out the zeros at the end of the file. Fewer than 64 of them may remain. A preallocated log ends with up to
   * 64 MiB of zeros. The host itself checks that they are zeros, so no data is lost.
   * @default false
   */
  readonly withoutPadding?: boolean;
  /** Sends at most this many bytes from the end, not counting padding that is left out. @default all */
  readonly lastBytes?: number;
}

/** A part of a file, in bytes. */
export interface ByteRange {
  readonly start: number;
  readonly length: number;
}

/** Identifies the host lock, which lets only one run at a time change a host. See `ssh/host-lock.ts`. */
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

/** The IP addresses of each name. */
export type AddressTable = Readonly<Record<string, readonly string[]>>;

/** The size and checksum of a written file. */
export interface WrittenFile {
  readonly bytes: number;
  /** SHA-256 of the bytes in hex, computed by the host from its disk. */
  readonly sha256: string;
}

/** A program on a host that runs until {@link HeldProcess.release} is called or our process dies. */
export interface HeldProcess {
  readonly firstLine: string;
  /**
   * Aborted, with the error as its reason, if the program ends or the connection is lost before
   * {@link HeldProcess.release}. Any lock that the program held is then lost too.
   */
  readonly lost?: AbortSignal;
  release(): Promise<void>;
}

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

/** The opened hosts of one operation, the user's commands, and secrets. */
export interface Connections {
  /** @throws Refusal when there is no host of that name */
  host(name: string): Host;
  /** The names of all hosts: the source's, then the target's, then the consumers'. */
  readonly hostNames: readonly string[];
  /** Runs a user's command on its host, and checks exit code and output. @throws CommandFailed */
  command(command: UserCommand): Promise<RunResult>;
  /** A secret by its name: `clickhouse/password`. Steps use this, because plans must not contain secrets. */
  secret(name: string): string | undefined;
  /** Name of the migration, and of its directory on every host. */
  readonly migration: string;
  /** Aborted when the lock is lost, or just before the hosts are closed. A step's background work stops then. */
  readonly ending: AbortSignal;
}

export type HostsByName = Pick<Connections, "host" | "hostNames">;
