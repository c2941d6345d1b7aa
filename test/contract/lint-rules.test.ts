/** The project's own lint rules in scripts/lint/, run by the real oxlint and shfmt. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const CHECKOUT = join(__dirname, "../..");

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "lint-rules-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** Writes one sample on each line of a file, runs Node in its directory, and returns the samples that the output names. */
function listReported(file: string, samples: readonly string[], nodeArgs: readonly string[]): string[] {
  writeFileSync(join(directory, file), `${samples.join("\n")}\n`);
  const { stdout, stderr } = spawnSync(process.execPath, nodeArgs, { cwd: directory, encoding: "utf8" });
  expect(stderr).not.toMatch(/error/i);
  return samples.filter((_, index) => stdout.includes(`${file}:${index + 1}:`));
}

function listReportedByRule(rule: string, samples: readonly string[]): string[] {
  const config = {
    jsPlugins: [join(CHECKOUT, "scripts/lint/oxlint-plugin.mjs")],
    categories: { correctness: "off" },
    rules: { [`project/${rule}`]: "error" },
  };
  writeFileSync(join(directory, ".oxlintrc.json"), JSON.stringify(config));
  const oxlint = [join(CHECKOUT, "node_modules/oxlint/bin/oxlint"), "--format=unix", "sample.ts"];
  return listReported("sample.ts", samples, oxlint);
}

test("no-index-join reports a list that is indexed with a position in another list", () => {
  const joins = [
    "hosts.filter((_, index) => flags[index]);",
    "hosts.map(function (host, position) { return answers?.[position]; });",
    "hosts.map((host, index) => answers.at(index));",
    "hosts.map((host, index) => answers[index + 1]);",
    "hosts.map((host, index) => rows.map((row) => row[index]));",
    "hosts.reduce((sum, host, index) => sum + sizes[index], 0);",
    "for (const [index, host] of hosts.entries()) use(host, answers[index]);",
  ];
  const allowed = [
    "hosts.filter((host, index) => host !== hosts[index - 1]);",
    "hosts.slice(1).map((host, index) => [hosts[index], host]);",
    "listHosts().filter((host, index, list) => host !== list[index - 1]);",
    "hosts.map((host, index) => ids.map((index) => answers[index]));",
    "hosts.reduce((sum, host) => sum + sizes[host], 0);",
    "for (const [index, host] of hosts.entries()) use(host, hosts[index + 1]);",
    "for (const [name, host] of Object.entries(hosts)) use(host, answers[name]);",
    "for (let index = 0; index < bytes.length; index++) copy[index] = bytes[index];",
  ];

  expect(listReportedByRule("no-index-join", [...joins, ...allowed])).toEqual(joins);
});

test("no-unquoted-command reports a value among the arguments of a program", () => {
  const unquoted = [
    "`Run chown -R root ${path}, and try again.`;",
    "`Try \\`curl -v ${url}\\` on the host.`;",
    "`rm -rf ${quote(directory)}/log.* && mv ${from} myid`;",
    "advise`Run: pulumi config set ${key} true`;",
  ];
  const allowed = [
    "shell`chown -R root ${path}`;",
    "`Try \\`${shell`curl -v ${url}`}\\` on ${host}.`;",
    "`rm -rf ${quote(directory)}`;",
    "`Run pulumi stack rm --force. Then start ${host}.`;",
    "`the form of ${name} is wrong`;",
  ];

  expect(listReportedByRule("no-unquoted-command", [...unquoted, ...allowed])).toEqual(unquoted);
});

test("the check of shell lists reports those that mix && and ||", () => {
  const mixed = [
    "a && b || c",
    "a || b && c",
    "a || { b && c; }",
    "a && { b; c || d; }",
    "(a && b) || exit",
    "if a && b || c; then d; fi",
    'x="é $(a && b || c)"',
    "a | b && ! c || d",
  ];
  const allowed = [
    "a && b && c",
    "a | b || { c; exit 1; }",
    "a && b; c || d",
    "if a && b; then c || d; fi",
    "x=$(a && b) || exit",
    "awk '$1 && $2 || $3' || exit # a && b",
    "f() { a && b; c || d; }",
  ];
  const program = `
    import { reportMixedLists } from "${CHECKOUT}/scripts/lint/mixed-lists.mjs";
    import { ensureDebianProgram } from "${CHECKOUT}/scripts/setup/debian.mjs";
    reportMixedLists(await ensureDebianProgram("shfmt"), ["sample.sh"]);`;
  const node = ["--input-type=module", "--eval", program];

  expect(listReported("sample.sh", [...mixed, ...allowed], node)).toEqual(mixed);
});
