/**
 * Reads and changes the servers in a connect string such as `zk1:2181,zk2:2181/kafka`. The chroot and every other byte of
 * the file stay as they are.
 */
import { applyEdits, type Edit, type TextSpan } from "../edit";
import { EditError, editNotVerified } from "../errors";
import { lineAt } from "../text";
import { findSetting, type Format, type Setting } from "./find-setting";

export interface Place {
  readonly format: Format;
  readonly key: string;
}

const SERVER = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i;

/**
 * Returns the servers as written, with or without ports.
 * @throws EditError unless the key is set exactly once, to a connect string
 */
export function readServers(text: string, place: Place): string[] {
  return find(text, place).servers;
}

/** @throws EditError like {@link readServers}, or if the edited text would not read as these servers */
export function setServers(text: string, place: Place, servers: readonly string[]): Edit[] {
  const { start, end, chroot, servers: before } = find(text, place);
  if (before.join() === servers.join()) return [];
  const [list = ""] = text.slice(start, end).split("/");
  // Keep the escaped colons if the file was written by `Properties.store`.
  const content = list.includes("\\:") ? servers.join().replaceAll(":", "\\:") : servers.join();
  const edits = [{ offset: start, length: list.length, content }];
  const after = find(applyEdits(text, edits), place);
  if (after.servers.join() !== servers.join() || after.chroot !== chroot)
    throw editNotVerified(`the reader of ${place.format}`, `another value of ${place.key}`);
  return edits;
}

/** Returns all text outside these settings, for masking: any other setting of an unknown program could be a secret. */
export function allBut(text: string, places: readonly Place[]): TextSpan[] {
  const shown = places.map((place) => find(text, place).whole).sort((a, b) => a.start - b.start);
  return [...shown, { start: text.length }].map(({ start }, at) => {
    const offset = shown[at - 1]?.end ?? 0;
    return { offset, length: start - offset };
  });
}

function find(text: string, { format, key }: Place): Setting & { servers: string[]; chroot: string } {
  const [setting, ...others] = findSetting(text, format, key);
  if (!setting)
    throw new EditError("setting-not-found", {
      found: `no setting ${key}, read as ${format}`,
      expected: "exactly one",
      fix: "Correct key or format.",
    });
  const lines = [setting, ...others].map(({ whole }) => lineAt(text, whole.start)).join(" and ");
  if (others.length > 0)
    throw new EditError("setting-found-twice", {
      found: `${key} on lines ${lines}`,
      expected: "exactly one",
      fix: "Remove those that are not used.",
    });
  const [list = "", chroot = ""] = (setting.value ?? "").split(/(\/.*)/s);
  const servers = list.split(",").map((server) => server.trim());
  const isPlain = !/[<>|&]/.test(text.slice(setting.start, setting.end).split("/")[0] ?? "");
  if (isPlain && !chroot.startsWith("//") && servers.every((server) => SERVER.test(server)))
    return { ...setting, servers, chroot };
  throw new EditError("setting-not-connect-string", {
    found: `line ${lines}: a value of ${key} that is not a connect string`,
    expected: "plain text such as zk1:2181,zk2:2181/chroot",
    fix: "Name the setting that holds the servers themselves. Lists, URLs and variables cannot be edited.",
  });
}
