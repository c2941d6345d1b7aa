/** The preview's trial of a host's tools, and a guard against options that CentOS 7 lacks. */
import { spawnSync } from "node:child_process";
import { globSync } from "node:fs";
import { join } from "node:path";
import { readShellText } from "../../../core/host/script";

const CORE = join(__dirname, "../../../core");

/** @param prelude shell functions that replace programs */
function listBrokenTools(prelude: string): string {
  const script = `${prelude}\n${readShellText(join(CORE, "host/try-tools.sh"))}\nlist_broken_tools`;
  return spawnSync("sh", ["-c", script], { encoding: "utf8" }).stdout.trim();
}

const rejectOption = (program: string, option: string) =>
  `${program}() { case " $* " in *" ${option}"*) return 1 ;; esac; command ${program} "$@"; }`;

test("this machine's tools pass", () => expect(listBrokenTools("")).toBe(""));

test.each([
  ["dd", "iflag=skip_bytes", "dd iflag=skip_bytes"],
  ["mv", "-fT ./", "dd or mv, in replacing a file"],
  ["dd", "conv=nocreat", "dd, in overwriting a file"],
  ["cp", "--attributes-only", "cp, in copying a file's attributes"],
  ["find", "-regextype", "find -printf or -regextype"],
  ["timeout", "-k", "timeout -k, or sleep with a fraction"],
  ["flock", "-w", "flock -w"],
])("a %s without %s is named", (program, option, expected) => {
  expect(listBrokenTools(rejectOption(program, option))).toBe(expected);
});

test("a dd that accepts every option, but empties the file to which it has appended, is named", () => {
  const fake = 'dd() { command dd "$@" && case $1 in bs=64k) true >/proc/self/fd/1 ;; esac; }';
  expect(listBrokenTools(fake)).toBe("dd, in appending to a file");
});

/** By the version that introduced them. CentOS 7 has coreutils 8.22, util-linux 2.23, systemd 219 and iproute2 4.11. */
const TOO_NEW = {
  "coreutils 8.24": /(^|[;&|({] *)sync +[^\s|&;}](?!.*\|\| sync$)/,
  "coreutils 8.25": /\b(cut|head|tail|wc) -\w*z/,
  "coreutils 8.28": /\benv +(-[CS]|--chdir)/,
  "util-linux 2.24": /\bsetsid +-/,
  "systemd 220": /\bsystemctl\b[^|;&]* (--now|--value|--wait|-P)\b/,
  "systemd 232": /\bsystemd-run\b[^|;&]* (--wait|--collect|--pipe|-G|-P)\b/,
  "iproute2 4.13": /\bip +-(j|json)\b/,
};

test("no script uses an option that CentOS 7 lacks", () => {
  const files = globSync("**/*.sh", { cwd: CORE });
  const lines = new Set(files.flatMap((file) => readShellText(join(CORE, file)).split("\n")));
  const found = Object.entries(TOO_NEW).flatMap(([version, pattern]) =>
    [...lines].filter((line) => pattern.test(line.trim())).map((line) => `${version}: ${line}`),
  );
  expect([files.length > 100, found]).toEqual([true, []]);
});
