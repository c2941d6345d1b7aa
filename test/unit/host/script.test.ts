/**
 * Tests how a `.sh` file is rendered into the script text and arguments that a host runs, using this machine's shell.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defineScript } from "../../../core/host/script";
import { createShellHost } from "../shell";
import { FakeHost } from "../fake-host";

const SCRIPTS = ["echo.sh"];

const directory = mkdtempSync(join(tmpdir(), "scripts-"));
afterAll(() => rmSync(directory, { recursive: true }));

mkdirSync(join(directory, "lib"));
writeFileSync(
  join(directory, "lib/counter.sh"),
  "# Counts how often it is included.\nincluded=$((${included:-0} + 1))\n",
);
writeFileSync(join(directory, "lib/print.sh"), `. ./counter.sh\nprint() { printf '%s=%s\\n' "$1" "$2"; }\n`);
writeFileSync(
  join(directory, "echo.sh"),
  `#!/bin/sh
# Prints its parameters.
. ./lib/print.sh
. ./lib/counter.sh
: "\${data_dir?}" "\${kill?}"
: "\${port?}"
print dir "$data_dir"; print kill "$kill"; print port "$port"; print included "$included"
for arg; do print arg "$arg"; done
`,
);

type Params = { dataDir: string; kill?: boolean; port?: number; args?: string[] };

const echo = defineScript<Params>(directory, "echo.sh").returning((output) => ({
  values: ["dir", "kill", "port", "included"].map((key) => output.first(key)),
  args: output.all("arg"),
}));

test("passes named parameters and a list, and includes each file once", async () => {
  const result = await createShellHost("zk1", SCRIPTS).query(echo, {
    dataDir: "/data",
    kill: true,
    port: 2181,
    args: ["a b", ""],
  });
  expect(result).toEqual({ values: ["/data", "yes", "2181", "1"], args: ["a b", ""] });
});

test("passes false and missing values as empty strings", async () => {
  const { values } = await createShellHost("zk1", SCRIPTS).query(echo, { dataDir: "/data", kill: false });
  expect(values).toEqual(["/data", "", "", "1"]);
});

test("keeps values and comments out of the text", async () => {
  const dataDir = `'"; $(exit 7) \`exit 7\``;
  expect(echo.render({ dataDir }).text).not.toMatch(/exit 7|Prints|Counts/);
  expect((await createShellHost("zk1", SCRIPTS).query(echo, { dataDir })).values[0]).toBe(dataDir);
});

test("rejects a parameter that the script does not declare", () => {
  expect(() => echo.render({ dataDir: "/data", logDir: "/logs" } as Params)).toThrow(
    "does not declare log_dir",
  );
});

test("a fake host throws for a script that it does not know", async () => {
  await expect(new FakeHost("zk1").exec(echo, { dataDir: "/data" })).rejects.toThrow("no fake for echo.sh");
});
