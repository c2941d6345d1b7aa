/** Reports host settings that would keep a newly installed server from running. */
import { shell } from "../../../engine/commands";
import type { Problem } from "../../../engine/errors";
import { splitFirstWord } from "../../../host/script";

const OBSTACLE_MESSAGES: Readonly<Record<string, (path: string) => readonly [found: string, fix: string]>> = {
  readOnly: (path) => [`${path} on a file system that is read-only`, "Choose another directory."],
  noexec: (path) => [`${path} on a file system that is mounted noexec`, "Choose another installDir."],
  inodes: (path) => [`fewer than 1000 free inodes for ${path}`, "Free some, or choose another directory."],
  closed: (path) => [
    `${path}, which the servers' user may not enter`,
    `Run \`${shell`chmod o+x ${path}`}\`, or choose other directories.`,
  ],
  sharedLogs: (path) => [`the logs of another ZooKeeper in ${path}`, "Choose another logDir."],
  fileSize: () => [
    "a limit on the size of files (ulimit -f)",
    "Lift it for this login: logs and snapshots are large.",
  ],
  heap: () => [
    "-Xmx in the variable _JAVA_OPTIONS, which overrides jvm.maxHeap",
    "Take it out of the login's environment, and of systemd's.",
  ],
};

/** @param obstacles `KIND` or `KIND PATH`, as printed by scripts/install-obstacles.sh */
export function toObstacleProblems(where: string, obstacles: readonly string[]): Problem[] {
  return [...new Set(obstacles)].map(splitFirstWord).map(([kind, path]) => {
    const [what = kind, fix = ""] = OBSTACLE_MESSAGES[kind]?.(path) ?? [];
    return {
      code: "host-unfit",
      where,
      message: `ZooKeeper cannot be installed here, because its server would fail with ${what}.`,
      fix,
    };
  });
}
