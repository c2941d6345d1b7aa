/** A host whose scripts are run as they are, by this machine's shell. */
import { spawnSync } from "node:child_process";
import { FakeHost } from "./runtime";

/** @param before shell text at the start of each script, for example a function that replaces a program */
export function shellHost(name: string, before = ""): FakeHost {
  const host = new FakeHost(name);
  host.answer = (text, args) => {
    const argv = ["-c", `${before}\n${text}`, "sh", ...args];
    const { status, stdout, stderr } = spawnSync("sh", argv, { encoding: "utf8" });
    if (status !== 0) throw new Error(`exit code ${status}: ${stderr}`);
    return stdout;
  };
  return host;
}
