/** Sets and reads extended attributes with Python, because Node has no call for them. */
import { execFileSync } from "node:child_process";

/** What `setfacl -m u:902:r` stores for a file with the mode 0600, in hexadecimal. */
export const READER_ACL =
  "0200000001000600ffffffff020004008603000004000000ffffffff10000400ffffffff20000000ffffffff";

/** @param attributes the values in hexadecimal, by name */
export function setAttributes(path: string, attributes: Readonly<Record<string, string>>): void {
  for (const [name, value] of Object.entries(attributes))
    runPython(`os.setxattr(path, "${name}", bytes.fromhex("${value}"))`, path);
}

/** Returns the mode, the owner and all extended attributes as one text. */
export function readAttributes(path: string): string {
  const attributes = "[(name, os.getxattr(path, name)) for name in sorted(os.listxattr(path))]";
  return runPython(`s = os.stat(path); print(oct(s.st_mode), s.st_uid, s.st_gid, ${attributes})`, path);
}

function runPython(code: string, path: string): string {
  const program = `import os, sys; path = sys.argv[1]; ${code}`;
  return execFileSync("/usr/bin/python3", ["-c", program, path], { encoding: "utf8" });
}
