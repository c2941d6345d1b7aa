/**
 * Which folders an ensemble may have, and which files in them are its own. The installation gives `dataDir`,
 * `dataLogDir` and `logDir` to the servers' user and locks everybody else out. So they must not hold files of others.
 */
import { posix } from "node:path";
import { STATE_FOLDER } from "../../journal/folder";
import { BACKUP_NAME_REGEX, VERSION_DIR } from "../protocol/files/file-name";

export const FOLDER_ARGUMENTS = ["dataDir", "dataLogDir", "logDir"] as const;
export type FolderArgument = (typeof FOLDER_ARGUMENTS)[number];

/** With our own: data that is backed up or staged, a renamed `myid`, and a file whose write was cut off. */
const DATA = [
  `${VERSION_DIR}*`,
  "myid*",
  "zookeeper_server.pid",
  ".pulumi-zookeeper-*",
  ".*.pulumi-zookeeper-*",
];

/** Shell patterns for what a folder may hold when the ensemble takes it over. They also match an operator's copies. */
export const OWN_NAMES: Readonly<Record<FolderArgument, readonly string[]>> = {
  dataDir: DATA,
  dataLogDir: DATA,
  logDir: ["zookeeper*.log*", "zookeeper*.out", "gc.log*", "java_pid*.hprof"],
};

const REMOVED_DATA = [
  VERSION_DIR,
  BACKUP_NAME_REGEX,
  "myid([.]stopped(-by-pulumi-zookeeper[.][a-z-]+)?)?",
  "zookeeper_server[.]pid",
  "([.][^/]*)?[.]pulumi-zookeeper-[^/]*",
];

/**
 * Extended regular expressions for exactly what ZooKeeper, its JVM and we create in each folder. `removeData` deletes only
 * these, so `version-2.bak` and `zookeeper.log.tar.gz` stay. See `config-files.ts` for the logs.
 */
export const REMOVED_NAMES: Readonly<Record<FolderArgument, readonly string[]>> = {
  dataDir: REMOVED_DATA,
  dataLogDir: REMOVED_DATA,
  logDir: [
    "zookeeper(_audit)?[.]log([.][0-9]+)?",
    "zookeeper(-[^/]*-server-[^/]+)?[.]out",
    "gc[.]log([.][0-9]+([.]current)?)?",
    "java_pid[0-9]+[.]hprof",
  ],
};

/** Folders that many programs share, by the Filesystem Hierarchy Standard. A folder inside them is fine. */
const SHARED = [
  ...[
    "/",
    "/home",
    "/media",
    "/opt",
    "/root",
    "/run",
    "/tmp",
    "/usr",
    "/usr/local",
    "/usr/share",
    "/dev/shm",
  ],
  ...[
    "/var",
    "/var/cache",
    "/var/lib",
    "/var/local",
    "/var/log",
    "/var/opt",
    "/var/run",
    "/var/spool",
    "/var/tmp",
  ],
  ...["/dev", "/etc", "/lib", "/lib64", "/usr/lib", "/usr/lib64"],
];
/** No folder inside these is. */
const RESERVED = ["/bin", "/boot", "/proc", "/sbin", "/sys", "/usr/bin", "/usr/sbin", STATE_FOLDER];

export function isSystemFolder(path: string): boolean {
  return SHARED.some((one) => isIn(one, path) && isIn(path, one)) || RESERVED.some((one) => isIn(one, path));
}

/** Whether `path` is that folder, or inside it. */
export function isIn(folder: string, path: string): boolean {
  return posix.join(path, "/").startsWith(posix.join(folder, "/"));
}
