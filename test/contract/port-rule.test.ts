/**
 * The rule that keeps clients out of a replicating server: with nftables, and with iptables alone. The host is a
 * network namespace on this machine, with the tools that the set-up unpacked for the lab. The server is a fake that
 * only accepts.
 */
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RESERVED_ADDRESS } from "../../core/zookeeper/protocol/srvr";
import {
  closeClientPort,
  checkFirewalls,
  isPortClosed,
  openClientPort,
} from "../../core/zookeeper/server/port-rule";
import { findAssets } from "../lab/assets";
import { fakeEnsemble } from "../unit/runtime";
import { FakeHost } from "../unit/fake-host";

const FIREWALL = join(findAssets().labPackages, "firewall/usr");
const LIBRARIES = join(FIREWALL, "lib/x86_64-linux-gnu");
const port = 2181;
const OWN = "192.0.2.1";
const ADDRESSES = [OWN, "127.0.0.1", "127.0.1.1", "::1", RESERVED_ADDRESS];
const SERVER = `require("node:net").createServer((socket) => socket.destroy()).listen(${port}, () => console.log("ready"))`;

describe.each<[string, Record<string, string>]>([
  ["nft", { nft: "nft" }],
  ["iptables", { iptables: "iptables-nft", ip6tables: "ip6tables-nft" }],
])("with %s", (tool, tools) => {
  const host = new FakeHost("zk1");
  let server: ChildProcess;
  let directory: string;

  const runInNamespace = (...argv: string[]) =>
    spawnSync("nsenter", ["-t", String(server.pid), "-n", ...argv], {
      encoding: "utf8",
      env: {
        PATH: `${directory}:/usr/bin:/bin`,
        LD_LIBRARY_PATH: LIBRARIES,
        XTABLES_LIBDIR: join(LIBRARIES, "xtables"),
      },
    });
  const listReachableAddresses = () =>
    ADDRESSES.filter(
      (address) => runInNamespace("bash", "-c", `exec 3<>/dev/tcp/${address}/${port}`).status === 0,
    );

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "firewall-"));
    for (const [name, unpacked] of Object.entries(tools))
      symlinkSync(join(FIREWALL, "sbin", unpacked), join(directory, name));
    const boot = `ip link set lo up && ip address add ${OWN} dev lo && exec "$@"`;
    server = spawn("unshare", ["-n", "sh", "-c", boot, "sh", process.execPath, "-e", SERVER]);
    await once(server.stdout!, "data");
    host.fallback = (script, params) => {
      const { text, args } = script.render(params);
      const { status, stdout, stderr } = runInNamespace("sh", "-c", text, "sh", ...args);
      if (status !== 0) throw new Error(`exit code ${status}: ${stderr}`);
      return script.parse({ code: 0, stdout, stderr });
    };
  });
  afterAll(() => {
    server.kill();
    rmSync(directory, { recursive: true });
  });

  test("the preview tests the rule without closing the port", async () => {
    const { servers } = fakeEnsemble("target", [host.name]).withHosts({
      host: () => host,
      hostNames: [host.name],
    });
    expect(await checkFirewalls(servers)).toEqual([]);
    expect(await isPortClosed({ host, port: 0 })).toBe(false);
  });

  test("a closed port is reachable only at the reserved address, until it is opened", async () => {
    await closeClientPort(host, { port });
    expect([await isPortClosed({ host, port }), listReachableAddresses()]).toEqual([
      true,
      [RESERVED_ADDRESS],
    ]);
    await openClientPort(host, { port });
    expect([await isPortClosed({ host, port }), listReachableAddresses()]).toEqual([false, ADDRESSES]);
  });

  test("while clients are held, we still reach the server from its own host", async () => {
    await closeClientPort(host, { port, silent: true });
    expect([await isPortClosed({ host, port }), listReachableAddresses()]).toEqual([true, ADDRESSES]);
    await openClientPort(host, { port, silent: true });
  });

  test("a server's other ports are closed and opened together with the first", async () => {
    const rule = { port: 2281, others: [port] };
    await closeClientPort(host, rule);
    expect(listReachableAddresses()).toEqual([RESERVED_ADDRESS]);
    await openClientPort(host, rule);
    expect(listReachableAddresses()).toEqual(ADDRESSES);
  });

  test("a published port requires nftables", async () => {
    const closing = closeClientPort(host, { port, published: true });
    if (tool === "nft") await closing;
    else await expect(closing).rejects.toThrow("no nft, which a server in a container needs");
    expect(await isPortClosed({ host, port })).toBe(tool === "nft");
    await openClientPort(host, { port, published: true });
  });
});
