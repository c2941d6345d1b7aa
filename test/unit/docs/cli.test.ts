import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

const ROOT = join(__dirname, "../../..");
const CLI = "cli/pulumi-zookeeper.ts";
const readRepoFile = (path: string) => readFileSync(join(ROOT, path), "utf8");

test("the CLI reference has a section for every command, with all its options", () => {
  // The introduction explains the options that several commands share.
  const [introduction = "", ...sections] = readRepoFile("docs/reference/cli.md").split(/^## /m);
  const commands = readRepoFile(CLI).split('.command("').slice(1);
  expect(commands).not.toEqual([]);
  for (const source of commands) {
    const name = source.slice(0, source.indexOf('"'));
    const section = sections.find((text) => text.startsWith(`${name}\n`));
    expect(section).toBeDefined();
    for (const option of source.match(/(?<=")--[a-z-]+/g) ?? [])
      expect(introduction + section).toContain(option);
  }
});

test("--version prints the package's version", () => {
  const { version } = JSON.parse(readRepoFile("package.json")) as { version: string };
  const output = execFileSync(process.execPath, ["--import", "tsx", CLI, "--version"], { cwd: ROOT });
  expect(String(output)).toBe(`${version}\n`);
}, 60_000);
