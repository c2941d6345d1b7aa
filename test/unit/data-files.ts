/** Builds the result of `listFilesScript` for fake hosts. */
import { listFilesScript, type DataFiles } from "../../core/zookeeper/server/data/data-directory";

/** The listing of a server that has these files, given with their sizes in bytes. The real parser selects and sorts them. */
export function toDataFiles(sizes: Readonly<Record<string, number>> = {}): DataFiles {
  const lines = Object.entries(sizes).map(([name, bytes]) => `data=${bytes} ${name}\nlog=${bytes} ${name}\n`);
  return listFilesScript.parse({ code: 0, stdout: lines.join(""), stderr: "" });
}
