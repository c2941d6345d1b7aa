/** Models of the scripts for files, the lock and the journal. */
import { listenOnPorts } from "../../../../core/host/listen";
import { ping } from "../../../../core/host/reachable";
import { findUnsafeLinks, removePathScript } from "../../../../core/host/safe-paths";
import { makePrivateDirectory } from "../../../../core/journal/folder";
import { checkMountPoint } from "../../../../core/journal/in-place";
import { copyOriginal, readModeAndOwner } from "../../../../core/journal/originals";
import { findObstacles } from "../../../../core/journal/replaceable";
import { holdLock } from "../../../../core/journal/lock";
import { modelHeldScript, modelScript } from "../script-models";

modelScript(ping, () => true);
modelScript(removePathScript, ({ disk }, { path }) => disk.remove(path));
modelScript(makePrivateDirectory, ({ disk }, { path }) => disk.makeDirectory(path));
modelScript(copyOriginal, ({ disk }, { path, original }) => disk.write(original, disk.read(path)!));

// Every file can be replaced by a rename.
modelScript(findUnsafeLinks, () => []);
modelScript(findObstacles, () => []);
modelScript(checkMountPoint, () => false);
modelScript(readModeAndOwner, () => ({ mode: "0644", owner: "1000:1000" }));

modelHeldScript(holdLock, () => ({ firstLine: "locked" }));
modelHeldScript(listenOnPorts, (_context, { args: ports }) => ({
  firstLine: `listening ${ports.join(" ")}`,
  ports,
}));
