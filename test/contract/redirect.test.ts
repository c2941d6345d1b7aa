/**
 * Redirects the connections of a host on which a program keeps one connection open: with nftables, and with iptables
 * alone. The host is a network namespace on this machine, with the tools that the set-up unpacked for the lab.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface, type Interface } from "node:readline";
import { redirect, redirectStep } from "../../core/zookeeper/live/redirect";
import { endRedirect, redirectedAway } from "../../core/zookeeper/live/redirect-rules";
import { findAssets } from "../lab/assets";
import { shellHost } from "../unit/shell";
import { contextOf, fakeEnsemble, FakeRuntime } from "../unit/runtime";

const FIREWALL = join(findAssets().labPackages, "firewall/usr");
const LIBRARIES = join(FIREWALL, "lib/x86_64-linux-gnu");
const LEFT = "127.7.0.1";
const JOINED = "127.8.0.1";

/** Two servers that answer every line with their name, and a client of the first. It reconnects when it is cut off. */
const PROGRAM = `
const { createServer, connect } = require("node:net");
const { createInterface } = require("node:readline");
const serve = (address, name) =>
  new Promise((ready) => createServer((one) => one.on("error", () => {}).on("data", () => one.write(name + "\\n"))).listen(2181, address, ready));
let client;
const open = () => { client = connect(2181, "${LEFT}").on("data", (said) => process.stdout.write(said)).on("error", () => console.log("cut off")).on("close", open); };
Promise.all([serve("${LEFT}", "left"), serve("${JOINED}", "joined")]).then(() => { open(); console.log("ready"); });
createInterface({ input: process.stdin }).on("line", (line) => {
  if (line === "") return client.write("?");
  client.removeAllListeners("close").destroy();
  open();
});`;

const side = (name: "source" | "target") => fakeEnsemble(name, [name === "source" ? LEFT : JOINED]);

describe.each([
  ["nft", "nft"],
  ["iptables", "iptables-nft"],
])("by %s", (tool, unpacked) => {
  let program: ChildProcess;
  let lines: Interface;
  let folder: string;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "firewall-"));
    symlinkSync(join(FIREWALL, "sbin", unpacked), join(folder, tool));
    const script = 'ip link set lo up && exec "$0" -e "$1"';
    program = spawn("unshare", ["-n", "sh", "-c", script, process.execPath, PROGRAM], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    lines = createInterface({ input: program.stdout! });
    expect(await once(lines, "line")).toEqual(["ready"]);
  });
  afterAll(async () => {
    program.kill("SIGKILL");
    await once(program, "exit");
    rmSync(folder, { recursive: true });
  });

  /** The name of the server that answers the program, or "cut off" if its connection has ended. */
  async function whoAnswers(): Promise<string> {
    program.stdin!.write("\n");
    const [said] = (await once(lines, "line")) as [string];
    return said;
  }

  test("cut off from the one, sent on to the other, and back once the rules are removed", async () => {
    const runtime = new FakeRuntime(["ck1"]).having({ ensemble: side });
    const found = `LD_LIBRARY_PATH=${LIBRARIES} XTABLES_LIBDIR=${LIBRARIES}/xtables`;
    const before = [
      // Behaves as if the other tool were not installed.
      `command() { [ "$2" = ${tool} ]; }`,
      `${tool}() { nsenter -t ${program.pid} -n env ${found} ${join(folder, tool)} "$@"; }`,
    ];
    runtime.hosts.set("ck1", shellHost("ck1", before.join("\n")));
    expect(await whoAnswers()).toBe("left");

    const move = { from: side("source"), to: side("target") };
    const sent = await redirect.handler.apply(contextOf(redirectStep("ck1", move), runtime));
    expect(sent).toEqual({ isSentOn: true });
    expect(await whoAnswers()).toBe("cut off");
    expect(await whoAnswers()).toBe("joined");

    // A repeated step leaves the connection that it has redirected alone.
    expect(await redirect.handler.apply(contextOf(redirectStep("ck1", move), runtime))).toEqual(sent);
    expect(await whoAnswers()).toBe("joined");

    const both = [`${LEFT}:2181`, `${JOINED}:2181`];
    expect(await redirectedAway(runtime.host("ck1"), both)).toEqual([`${LEFT}:2181`]);
    await endRedirect(runtime.host("ck1"));
    await endRedirect(runtime.host("ck1"));
    expect(await redirectedAway(runtime.host("ck1"), both)).toBeUndefined();
    program.stdin!.write("connect again\n");
    expect(await whoAnswers()).toBe("left");
  });
});
