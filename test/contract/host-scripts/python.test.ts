/** Finds and checks real interpreters. A host is a directory that is the whole PATH; its package managers are fakes. */
import { spawnSync } from "node:child_process";
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
  globSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { listenOnPortsScript } from "../../../core/host/listen";
import { readShellText } from "../../../core/host/script";
import { checkPython } from "../../../core/migration/preflight/hosts/check-python";
import { FakeHost } from "../../unit/fake-host";
import { allocatePort } from "../free-port";
import { PYTHONS } from "../pythons";

const CORE = join(__dirname, "../../../core");
const PROGRAMS = globSync("**/*.py", { cwd: CORE }).map((name) => join(CORE, name));

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "python-"));
  for (const name of ["awk", "find", "head", "id", "readlink", "sed", "stat", "tail", "tr"])
    symlinkSync(`/usr/bin/${name}`, join(directory, name));
});
afterEach(() => rmSync(directory, { recursive: true }));

const runShell = (path: string, text: string, args: readonly string[] = []) =>
  spawnSync("/bin/sh", ["-c", text.replace("/var/lib/pulumi-zookeeper", directory), "sh", ...args], {
    encoding: "utf8",
    env: { PATH: path },
    cwd: directory,
  });

const runWithFunctions = (path: string, command: string) =>
  runShell(path, `${readShellText(join(CORE, "host/python.sh"))}\n${command}`).stdout.trim();

const findPython = (path: string) => runWithFunctions(path, 'find_python && echo "$python"');

function addProgram(name: string, body = ""): void {
  writeFileSync(join(directory, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
}

function check(path: string) {
  const host = new FakeHost("zk1");
  host.fallback = (script, params) => {
    const { text, args } = script.render(params);
    const { status, stdout, stderr } = runShell(path, text, args);
    expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
    return script.parse({ code: 0, stdout, stderr });
  };
  return checkPython([{ name: "zk1", host }]);
}

describe.each(PYTHONS)("$name", (python) => {
  const getPath = () => `${python.directory}:/usr/bin`;

  test("is found, and passes the check", async () => {
    expect(findPython(getPath())).toBe(join(python.directory, python.program));
    expect(await check(getPath())).toEqual([]);
  });

  test("compiles every program, as it is sent to a host", () => {
    const compile = "import sys; compile(sys.stdin.read(), sys.argv[1], 'exec')";
    const errors = PROGRAMS.map((path) => {
      const options = { input: `${readShellText(path)}\n`, encoding: "utf8" } as const;
      return spawnSync(join(python.directory, python.program), ["-c", compile, path], options).stderr;
    });
    expect([errors.length > 1, errors.join("")]).toEqual([true, ""]);
  });

  test("checks and listens without importing from the working directory", async () => {
    for (const name of ["json.py", "socket.py"]) writeFileSync(join(directory, name), "raise Exception()");
    const port = await allocatePort();
    const program = readShellText(join(CORE, "host/scripts/listen.py"));
    const { text, args } = listenOnPortsScript.render({ program, args: [port] });
    expect(runShell(getPath(), text, args).stdout).toBe(`listening ${port}\n`);
    expect(await check(getPath())).toEqual([]);
  });
});

test("Python 3 is preferred, and relative directories of PATH are ignored", () => {
  addProgram("python2.7");
  addProgram("python3");
  expect([findPython(directory), findPython(".::")]).toEqual([join(directory, "python3"), ""]);
});

test.each([
  [["apt-get"], "Install Python there, as root: `apt-get install python3`."],
  [["yum", "dnf"], "Install Python there, as root: `dnf install python3`."],
  [["yum"], "Install Python there, as root: `yum install python3`."],
  [["zypper"], "Install Python there, as root: `zypper install python3`."],
  [["apk"], "Install Python there, as root: `apk add python3`."],
  [[], "Install Python there."],
])("a host with %j and without Python is refused", async (managers, fix) => {
  for (const name of managers) addProgram(name);
  expect(await check(directory)).toMatchObject([{ code: "python-missing", where: "zk1", fix }]);
});

test("an interpreter that lacks a module is refused, as Debian's python3-minimal would be", async () => {
  const [library] = readdirSync("/usr/lib").filter((name) => /^python3\.\d+$/.test(name));
  mkdirSync(join(directory, "lib", library!), { recursive: true });
  for (const name of readdirSync(join("/usr/lib", library!)).filter((entry) => entry !== "json"))
    symlinkSync(join("/usr/lib", library!, name), join(directory, "lib", library!, name));
  // Python looks for its library relative to its own location.
  mkdirSync(join(directory, "bin"));
  writeFileSync(join(directory, "bin/python3"), readFileSync("/usr/bin/python3"), { mode: 0o755 });
  expect(await check(`${directory}/bin:${directory}`)).toMatchObject([
    {
      code: "python-missing",
      message: expect.stringContaining("No module named 'json'"),
    },
  ]);
});

test("an interpreter that needs the login's environment is passed over, or named with what it has printed", async () => {
  addProgram("only-on-this-path");
  addProgram("python3", "only-on-this-path");
  expect(findPython(`${directory}:/usr/bin`)).toBe("/usr/bin/python3");
  const [problem] = await check(directory);
  expect(problem?.message).toMatch(new RegExp(`^${directory}/python3 .*only-on-this-path: not found`));
});

test("an interpreter that another user can replace is never chosen", async () => {
  addProgram("python3");
  chownSync(join(directory, "python3"), 1900, 1900);
  expect(findPython(`${directory}:/usr/bin`)).toBe("/usr/bin/python3");
  expect(await check(directory)).toMatchObject([
    { code: "program-not-trusted", fix: expect.stringContaining(`chown -h root ${directory}/python3`) },
  ]);
});

test("a recorded interpreter is given up once it leads to another user's file", () => {
  addProgram("python3");
  runWithFunctions(`${directory}:/usr/bin`, "record_python");
  chownSync(join(directory, "python3"), 1900, 1900);
  expect(findPython("/usr/bin")).toBe("/usr/bin/python3");
});

test("an interpreter that the command has vetted is not tried again, unless another user can replace it", () => {
  addProgram("python3", "exit 1");
  const findWithHint = () =>
    runWithFunctions("/usr/bin", `vetted_python=${directory}/python3; find_python && echo "$python"`);
  expect(findWithHint()).toBe(join(directory, "python3"));
  chownSync(join(directory, "python3"), 1900, 1900);
  expect(findWithHint()).toBe("/usr/bin/python3");
});

test("the recorded interpreter is used with any PATH, until it is removed", () => {
  addProgram("python3");
  runWithFunctions(`${directory}:/usr/bin`, "record_python");
  expect(findPython("/usr/bin")).toBe(join(directory, "python3"));
  rmSync(join(directory, "python3"));
  expect(findPython("/usr/bin")).toBe("/usr/bin/python3");
});

test("a recorded interpreter that has broken is refused, and deleting the record chooses another", async () => {
  addProgram("python3");
  runWithFunctions(`${directory}:/usr/bin`, "record_python");
  addProgram("python3", "exit 1");
  expect(await check("/usr/bin")).toMatchObject([
    { fix: expect.stringContaining(`delete ${directory}/python,`) },
  ]);
  rmSync(join(directory, "python"));
  expect(await check(`${directory}:/usr/bin`)).toEqual([]);
});

test("the check covers every module that a program always imports", () => {
  const imported = PROGRAMS.flatMap(
    (path) => readFileSync(path, "utf8").match(/(?<=^(import|from) )\w+/gm) ?? [],
  );
  const known = [
    ...runWithFunctions("", 'echo "$python_modules"').split(", "),
    ...PROGRAMS.map((path) => basename(path, ".py")),
  ];
  expect(imported.filter((name) => !known.includes(name))).toEqual([]);
});
