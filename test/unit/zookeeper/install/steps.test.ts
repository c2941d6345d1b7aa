/**
 * Runs the installation steps in a real shell. Fake `rm` and `systemctl` programs imitate a mounted disk and systemd.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import type { JsonObject } from "../../../../core/engine/step";
import { UNIT_PATH } from "../../../../core/zookeeper/config/config-files";
import { ensembleHandlers } from "../../../../core/zookeeper/steps/install/kinds";
import { type EnsembleArgs } from "../../../../core/zookeeper/config/args";
import { contextOf, FakeRuntime } from "../../runtime";
import { shellHost } from "../../shell";
import { ensemble } from "../samples";

const scene = mkdtempSync(join(tmpdir(), "pulumi-zookeeper-steps-"));
const path = (name: string) => join(scene, name);
afterAll(() => rmSync(scene, { recursive: true }));

/**
 * A fake `rm` that touches nothing outside the test's directory. Below `mounted`, it empties a path but fails to remove
 * it.
 */
const RM = `#!/bin/sh
for path; do
  case "$path" in -*) continue ;; /*) ;; *) path=$PWD/\${path#./} ;; esac
  case "$path" in
    */.unpack-*) /bin/rm -rf -- "$path" ;;
    ${scene}/mounted*) find "$path" -mindepth 1 -delete; echo "$path: Device or resource busy" >&2; failed=1 ;;
    ${scene}/*) /bin/rm -rf -- "$path" ;;
  esac
done
exit $failed`;

const SYSTEMCTL = `#!/bin/sh
[ "$1" != disable ] || [ -e ${UNIT_PATH} ]`;

beforeAll(() => {
  mkdirSync(path("bin"));
  writeFileSync(path("bin/rm"), RM, { mode: 0o755 });
  writeFileSync(path("bin/systemctl"), SYSTEMCTL, { mode: 0o755 });
});

function folder(name: string): string {
  mkdirSync(path(`${name}/version-2`), { recursive: true });
  writeFileSync(path(`${name}/version-2/log.1`), "");
  return path(name);
}

function contextFor(kind: string, change: Partial<EnsembleArgs>, args: JsonObject = {}) {
  const folders = { installDir: scene, dataDir: path("data"), dataLogDir: path("log"), logDir: path("log") };
  const hosts = { zk1: { connection: { host: "10.0.0.21" } } };
  const installed = { ...ensemble({ hosts }), runAs: userInfo().username, ...folders, ...change };
  const runtime = new FakeRuntime(["zk1"]).having({ installed: () => installed });
  const host = shellHost("zk1", `PATH=${path("bin")}:$PATH`);
  // The only program that is run without a script is `systemctl daemon-reload`.
  host.run = async () => ({ code: 0, stdout: "", stderr: "" });
  runtime.hosts.set("zk1", host);
  return contextOf({ id: kind, host: "zk1", kind, params: args, description: kind }, runtime);
}

const HOME = "apache-zookeeper-3.7.1-bin";

const remove = ensembleHandlers["zk.remove"]!;

test("removes the installation, and succeeds when it is repeated", async () => {
  folder(HOME);
  const context = contextFor("zk.remove", { removeData: true, dataDir: folder("data") });
  expect(await remove.observe(context)).toEqual({
    done: false,
    found: `${path(HOME)}, ${path("data/version-2")} left`,
  });
  await remove.apply(context);
  expect(await remove.observe(context)).toEqual({ done: true, found: "nothing is left" });
  expect(existsSync(path("data"))).toBe(false);
  await expect(remove.apply(context)).resolves.toBeUndefined();
});

test("empties a mount point, counts it as removed, and continues with the other paths", async () => {
  const context = contextFor("zk.remove", {
    removeData: true,
    dataDir: folder("mounted"),
    dataLogDir: folder("log"),
  });
  expect(await remove.observe(context)).toMatchObject({ done: false });
  await remove.apply(context);
  expect(await remove.observe(context)).toMatchObject({ done: true });
  expect(existsSync(path("log"))).toBe(false);
});

test("removes a partly installed ensemble that has no unit to disable", async () => {
  folder(HOME);
  const context = contextFor("zk.remove", { service: "systemd" });
  await remove.apply(context);
  expect(existsSync(path(HOME))).toBe(false);
});

test("fails and keeps the archive if the release's directory cannot be replaced", async () => {
  mkdirSync(path("release/lib"), { recursive: true });
  writeFileSync(path("release/lib/zookeeper-3.7.1.jar"), "");
  folder(`mounted-install/${HOME}`);
  const archive = path(`mounted-install/.${HOME}.tar.gz`);
  execFileSync("tar", ["-czf", archive, "-C", scene, "release"]);
  const args = { installDir: path("mounted-install") };
  await expect(ensembleHandlers["zk.unpack"]!.apply(contextFor("zk.unpack", args))).rejects.toThrow(
    "Device or resource busy",
  );
  expect(existsSync(archive)).toBe(true);
});

test("creates a directory that the configuration names, for the server's user", async () => {
  const logDir = path("logs/zookeeper");
  const context = contextFor("zk.configure", { logDir }, { files: ["zoo.cfg"], javaMajor: 11 });
  expect(await ensembleHandlers["zk.configure"]!.observe(context)).toMatchObject({ done: false });
  await ensembleHandlers["zk.configure"]!.apply(context);
  expect(statSync(logDir).mode & 0o777).toBe(0o750);
  expect(await ensembleHandlers["zk.configure"]!.observe(context)).toMatchObject({ done: true });
});
