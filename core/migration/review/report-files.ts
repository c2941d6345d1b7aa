/** Stores reports and plan pages on the operator's machine: each as a page, and as JSON beside it. */
import { mkdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { localPath } from "../../host/local-path";
import type { MigrationArgs } from "../state/args";

/**
 * Writes the HTML and JSON files, each atomically.
 * @param name the file name without an extension
 * @returns the page's absolute path
 */
export async function writePage(
  { reports }: Pick<MigrationArgs, "reports">,
  name: string,
  page: { readonly html: string; readonly data: unknown },
): Promise<string> {
  const folder = reportsFolder(reports);
  await mkdir(folder, { recursive: true });
  const path = join(folder, `${name}.html`);
  await replace(join(folder, `${name}.json`), `${JSON.stringify(page.data, undefined, 2)}\n`);
  await replace(path, page.html);
  return path;
}

/** A relative path is resolved against the directory of the program's Pulumi.yaml. */
export function reportsFolder(reports: string, from = process.cwd()): string {
  return localPath(reports, from);
}

async function replace(path: string, content: string): Promise<void> {
  const part = `${path}.${process.pid}.part`;
  // Plans and reports contain addresses, paths and commands, so only the user who runs Pulumi may read them.
  await writeFile(part, content, { mode: 0o600 });
  await rename(part, path);
}
