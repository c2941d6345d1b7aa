/** Models of the scripts for the data directory, the fence and seeding. */
import { listFilesScript } from "../../../../core/zookeeper/server/data/data-directory";
import type { Disk } from "../disk";
import { modelScript } from "../script-models";

modelScript(listFilesScript, ({ disk }, { dataDir, dataLogDir }) => {
  const lines = [
    ...listRegularFiles(disk, dataDir).map(({ name, bytes }) => `data=${bytes} ${name}`),
    ...listRegularFiles(disk, dataLogDir).map(({ name, bytes }) => `log=${bytes} ${name}`),
  ];
  return listFilesScript.parse({ code: 0, stdout: lines.join("\n"), stderr: "" });
});

function listRegularFiles(disk: Disk, folder: string): { name: string; bytes: number }[] {
  return disk.list(`${folder}/version-2`).flatMap((name) => {
    const content = disk.stat(`${folder}/version-2/${name}`)?.content;
    return content ? { name, bytes: content.length } : [];
  });
}
