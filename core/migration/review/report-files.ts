/** Stores reports and plan pages on the operator's machine: each as a page, and as JSON beside it. */
import { mkdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { resolveLocalPath } from "../../host/local-path";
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
  const directory = resolveReportsDirectory(reports);
  await mkdir(directory, { recursive: true });
  const path = join(directory, `${name}.html`);
  await writeAtomically(join(directory, `${name}.json`), `${JSON.stringify(page.data, undefined, 2)}\n`);
  await writeAtomically(path, page.html);
  return path;
}

/** A relative path is resolved against the directory of the program's Pulumi.yaml. */
export function resolveReportsDirectory(reports: string, from = process.cwd()): string {
  return resolveLocalPath(reports, from);
}

async function writeAtomically(path: string, content: string): Promise<void> {
  const part = `${path}.${process.pid}.part`;
  // Plans and reports contain addresses, paths and commands, so only the user who runs Pulumi may read them.
  await writeFile(part, content, { mode: 0o600 });
  await rename(part, path);
}
