/** The scripts that close and open a server, in namespaces. A reboot is imitated, and systemd does not run. */
import {
  closeServer,
  discardClosedState,
  enableForStart,
  openToClients,
} from "../../core/zookeeper/server/closed";
import { getStartBlockingTxnLogPath } from "../../core/zookeeper/server/disable";
import type { Server } from "../../core/zookeeper/server/ensemble";
import { fakeEnsemble } from "../unit/runtime";
import { NFTABLES, startNamespaceHost, type NamespaceHost } from "./namespace-host";

const DATA = "/var/lib/zk";
const LINK = getStartBlockingTxnLogPath(DATA);
const FAKE_SERVER =
  "require('node:net').createServer((socket) => socket.destroy()).listen(2181, () => console.log('ready'))";

let machine: NamespaceHost;
let server: Server;

const succeeds = (command: string) => machine.run(command).status === 0;
const admitsClients = () => succeeds("timeout 5 bash -c 'exec 3<>/dev/tcp/127.0.0.1/2181'");
const canStart = () => succeeds(`[ ! -L ${LINK} ] || [ -s ${LINK} ]`);
const reboot = () => machine.run("nft flush ruleset; ip xfrm policy flush; rm -r /run/pulumi-zookeeper");

beforeEach(async () => {
  machine = await startNamespaceHost("zk1", NFTABLES, FAKE_SERVER);
  const setUp = `mount -t tmpfs etc /etc/systemd && mkdir -p /etc/systemd/system /run/systemd/system ${DATA}/version-2`;
  // The scripts write units only if /run/systemd/system exists, so this machine's own /etc is safe if the mount fails.
  expect(machine.run(`${setUp} && echo 1 >${DATA}/myid`)).toMatchObject({ status: 0 });
  const ensemble = fakeEnsemble("target", ["zk1", "zk2", "zk3"], { dataDir: DATA, dataLogDir: DATA });
  server = ensemble.withHosts({ host: () => machine.host, hostNames: ["zk1"] }).server("zk1");
  await closeServer(server);
  await enableForStart(server);
});
afterEach(() => machine.stop());

test("a start keeps a server closed, even after a reboot and the loss of version-2", async () => {
  reboot();
  expect([admitsClients(), canStart()]).toEqual([true, false]);
  machine.run(`rm -r ${DATA}/version-2`);
  expect(await enableForStart(server)).toBe(true);
  expect([admitsClients(), canStart()]).toEqual([false, true]);
  reboot();
  expect(canStart()).toBe(false);
});

test("the enabled unit closes the port at boot", () => {
  reboot();
  machine.run("$(sed -n 's/^ExecStart=//p' /etc/systemd/system/multi-user.target.wants/*)");
  expect([admitsClients(), canStart()]).toEqual([false, false]);
});

test.each([
  ["opening", openToClients, true],
  ["discarding", discardClosedState, false],
])("%s leaves no record, rule or unit", async (_, end, startsByItself) => {
  await end(server);
  await end(server);
  expect([admitsClients(), canStart()]).toEqual([true, startsByItself]);
  expect(machine.run("find /etc/systemd /run /var/lib -name '*closed*'").stdout).toBe("");
  expect([await enableForStart(server), canStart()]).toEqual([false, true]);
});
