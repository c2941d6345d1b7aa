/** How the set-up reports a failed build of the tests' native ZooKeeper client. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getCheckoutDir } from "../lab/layout";
import { runAndCapture } from "../lab/shell";

const directory = mkdtempSync(join(tmpdir(), "native-client-"));
const source = join(directory, "node-zk.cpp");
afterAll(() => rmSync(directory, { recursive: true }));

describe("a failed build", () => {
  /** Returns the quoted lines. As under npm and node-gyp, other lines follow those of `command`. */
  async function build(command: string): Promise<string[]> {
    const args = ["-c", `exec 2>&1; ${command}; seq 10; exit 1`];
    const { stderr } = await callSetupFunction("steps.mjs", "runLogged", "sh", args, { title: "build" });
    const [summary, ...quoted] = stderr.trim().split("\n    ");
    expect(summary).toMatch(/^setup: build: sh ended with exit code 1\. Log: /);
    return quoted;
  }

  test("quotes the compiler's error", async () => {
    writeFileSync(source, "int access = DEFAULT;\n");
    expect(await build(`c++ -fsyntax-only ${source}`)).toEqual([
      expect.stringMatching(/node-zk\.cpp:1:14: error: .*DEFAULT/),
    ]);
  });

  test("quotes the shell if there is no compiler", async () => {
    expect(await build("no-such-compiler")).toEqual([expect.stringMatching(/no-such-compiler: not found$/)]);
  });

  test("quotes the last lines otherwise", async () => {
    expect(await build("true")).toEqual(["7", "8", "9", "10"]);
  });
});

/** Uses another process, because Jest cannot import the set-up's ES modules. */
function callSetupFunction(file: string, name: string, ...args: unknown[]) {
  const program = `
    import { runMain } from "./setup.mjs";
    import { ${name} } from "./setup/${file}";
    await runMain(() => ${name}(...${JSON.stringify(args)}));`;
  const env = ["env", "-C", join(getCheckoutDir(), "scripts"), `XDG_CACHE_HOME=${directory}`];
  return runAndCapture([...env, process.execPath, "--input-type=module", "--eval", program]);
}
