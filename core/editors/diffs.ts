/** What an edit would change in the same file on several hosts, as a diff for the reviewer. */
import { unifiedDiff, type FindSecrets } from "./edit";
import { EditError } from "./errors";
import { decodeText } from "./text";

export interface FileEdit {
  readonly path: string;
  /** Returns the new text of the file. */
  readonly edit: (config: Buffer) => string;
  readonly findSecrets: FindSecrets;
}

/**
 * @returns a unified diff for each `host:path`, with secrets masked. A host whose file is missing or unchanged has
 * none.
 */
export function diffsOf(
  hosts: readonly { readonly name: string; readonly config?: Buffer }[],
  { path, edit, findSecrets }: FileEdit,
): Record<string, string[]> {
  const diffs: Record<string, string[]> = {};
  for (const { name, config } of hosts) {
    if (config === undefined) continue;
    const where = `${name}:${path}`;
    try {
      const before = decodeText(config).text;
      const after = edit(config);
      if (after !== before) diffs[where] = unifiedDiff(where, { before, after }, findSecrets);
    } catch (error) {
      // A file that cannot be edited has no diff. The problems name it already.
      if (!(error instanceof EditError)) throw error;
    }
  }
  return diffs;
}
