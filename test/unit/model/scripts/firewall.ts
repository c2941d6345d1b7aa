/** Models of the scripts for firewall rules and forwarding. The only rules in the model are those of a closed server. */
import { CommandFailed } from "../../../../core/engine/errors";
import {
  applyRulesScript,
  canSurviveReloadScript,
  checkRulesScript,
  probeRulesScript,
  removeRulesScript,
} from "../../../../core/host/firewall";
import {
  beginForwardingScript,
  closeForwardedConnectionsScript,
  findBridgedPeersScript,
  hasSystemdScript,
  listForwardedClientsScript,
  prepareForwardingScript,
  readForwardingStateScript,
  removeForwardingScript,
  startKeeperScript,
  stopForwardingScript,
  tryForwardingScript,
} from "../../../../core/host/firewall/forwarding";
import { listRulesScript } from "../../../../core/host/firewall/port-filter";
import { watchPortScript } from "../../../../core/zookeeper/observation/watch-port";
import { findMachineByAddress, reconnectConsumer } from "../clients";
import { areConnected, isServer } from "../cluster";
import { forgetJob, listJobAddresses, listJobRequests } from "../job";
import { resolveName } from "../names";
import { modelHeldScript, modelScript } from "../script-models";
import { splitHostAndPort } from "../../../../core/host/host-and-port";

const NO_FIREWALL = "neither nft nor iptables is installed";

modelScript(applyRulesScript, ({ server }, { nftInput }) => {
  if (server.lacksFirewall) return NO_FIREWALL;
  const peers = nftInput.match(/(?<=saddr )\S+/g);
  if (peers) server.rejectedPeers = [...peers];
  else server.portRule = "reject";
  return undefined;
});
modelScript(removeRulesScript, ({ server }) => void (server.portRule = undefined));
modelScript(checkRulesScript, ({ server }) => server.portRule !== undefined);
modelScript(canSurviveReloadScript, () => true);
modelScript(probeRulesScript, ({ server }) => (server.lacksFirewall ? NO_FIREWALL : undefined));

modelScript(prepareForwardingScript, ({ server }) => {
  server.forwarding ??= { hasRule: false, hasKeeper: false };
});
modelScript(
  beginForwardingScript,
  ({ cluster, server, disk }, { toAddress: given, portPairs, limits, stateFolder, port }) => {
    const toAddress = resolveName(cluster, given, server);
    disk.write(`${stateFolder}/forward-${port}/limits`, `${limits}\n`);
    disk.write(`${stateFolder}/forward-${port}/destination`, `${toAddress} ${portPairs}\n`);
    const to = { address: toAddress, port: Number(portPairs.split(":")[1]) };
    server.forwarding = { hasKeeper: false, ...server.forwarding, to, hasRule: true };
  },
);
modelScript(startKeeperScript, ({ server }) => {
  const { forwarding } = server;
  const output = "cannot create .keeper: Directory nonexistent";
  if (!forwarding) throw new CommandFailed(server.name, startKeeperScript.name, { code: 1, output });
  server.forwarding = { ...forwarding, hasRule: forwarding.to !== undefined, hasKeeper: true };
});
modelScript(stopForwardingScript, ({ cluster, server }) => {
  forgetJob(cluster, server);
  server.forwarding &&= { hasRule: false, hasKeeper: server.forwarding.hasKeeper };
});
modelScript(removeForwardingScript, ({ server, disk }, { stateFolder, port }) => {
  disk.remove(`${stateFolder}/forward-${port}`);
  server.forwarding = undefined;
});
modelScript(readForwardingStateScript, ({ server: { forwarding } }) => {
  if (!forwarding?.to) return forwarding ? "left" : "none";
  return forwarding.hasKeeper && forwarding.hasRule ? "kept" : "unkept";
});
// The old hosts record no requests, so no client blocks finalizing: the way out of that refusal is work by hand.
modelScript(listForwardedClientsScript, ({ cluster, server }) => ({
  connections: [cluster.consumer, ...cluster.replicas].flatMap(({ address, process }) => {
    if (process?.connection?.seenAs !== server.address) return [];
    const { localPort, seenPort, dialled } = process.connection;
    return {
      client: { address, port: localPort },
      dialled: { address: server.address, port: Number(splitHostAndPort(dialled)[1]) },
      upstream: { address: server.address, port: seenPort },
      secondsAgo: server.side === "target" ? 0 : undefined,
    };
  }),
  addresses: listJobAddresses(cluster, server),
}));
modelScript(closeForwardedConnectionsScript, ({ cluster, server }) => {
  for (const client of [cluster.consumer, ...cluster.replicas]) {
    if (client.process?.connection?.seenAs !== server.address) continue;
    client.process = { ...client.process, connection: undefined };
    reconnectConsumer(cluster, client);
  }
});
modelScript(watchPortScript, ({ cluster, server }, { seconds }) => {
  const output = server.lacksPython ? "Python is not installed" : "cannot listen: Address already in use";
  if (server.process || server.lacksPython)
    throw new CommandFailed(server.name, watchPortScript.name, { code: 1, output });
  return listJobRequests(cluster, server, seconds);
});
modelScript(hasSystemdScript, () => true);
modelScript(findBridgedPeersScript, () => []);
modelScript(listRulesScript, ({ server }) => server.listedRules ?? "");
modelHeldScript(tryForwardingScript, ({ cluster, server }, { port, toAddress }) => {
  if (server.lacksFirewall) return { firstLine: NO_FIREWALL };
  if (server.lacksTproxy) return { firstLine: "Operation not supported" };
  const destination = findMachineByAddress(cluster, server, toAddress)!;
  if (destination.outage === "powered off" || !areConnected(server, destination))
    return { firstLine: "blocked Connection timed out", ports: [port] };
  const isClosed = isServer(destination) && destination.portRule !== undefined;
  return { firstLine: isClosed ? "blocked Connection refused" : "ready", ports: [port] };
});
