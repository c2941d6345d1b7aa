/**
 * Reads and rewrites the option `--cluster` in the user's command that starts Pegasus's shell. The option lists the
 * `host:port` of the meta servers, among which the shell picks one at random. A command in which no such list is visible,
 * such as a wrapper script, is left as it is. Pure.
 */

/**
 * Matches `--cluster a:1,b:1`, `--cluster="a:1"` and `shell -m a:1`, and captures the option and its list. `-m` is run.sh's
 * short form of `--cluster`. It counts only right after `shell`, because other programs have it too.
 */
const CLUSTER_OPTION = /((?:--cluster(?:=|\s+)|\bshell\s+-m\s+)["']?)([\w.,:[\]-]+)/g;

/** Returns the entries of the command's `--cluster` list. */
export function listClusterOption(command: string): string[] {
  return [...command.matchAll(CLUSTER_OPTION)].flatMap(([_match, _option, list = ""]) => list.split(","));
}

/** Each list has every `host:port` by which the user may have named those meta servers. */
interface MetaSelection {
  readonly wanted: readonly string[];
  readonly unwanted: readonly string[];
}

/** Rewrites the command's `--cluster` list so that the shell contacts only the wanted meta servers, as far as possible. */
export function restrictCommandToMetas(command: string, selection: MetaSelection): string {
  return command.replace(CLUSTER_OPTION, (_match, option: string, list: string) => {
    const entries = selectEntries(list.split(","), selection);
    return `${option}${entries.join(",")}`;
  });
}

/**
 * With the wanted server `a` and the unwanted server `b`:
 *
 * | list       | result  | why                                                                  |
 * | ---------- | ------- | -------------------------------------------------------------------- |
 * | `a,b,lost` | `a`     | this also drops a lost server that is no longer declared             |
 * | `alias,b`  | `alias` | the list lacks `a`, but a name that we do not know may stand for `a` |
 * | `b`        | `b`     | the list must not become empty                                       |
 */
function selectEntries(entries: readonly string[], { wanted, unwanted }: MetaSelection): readonly string[] {
  const wantedEntries = entries.filter((entry) => wanted.includes(entry));
  if (wantedEntries.length > 0) return wantedEntries;
  const possiblyWantedEntries = entries.filter((entry) => !unwanted.includes(entry));
  if (possiblyWantedEntries.length > 0) return possiblyWantedEntries;
  return entries;
}
