/** Models of the scripts for firewall rules and forwarding. The only rules in the model are those of a closed server. */
import { CommandFailed } from "../../../../core/engine/errors";
import {
  applyRulesScript,
  canSurviveReloadScript,
  checkRulesScript,
  probeRulesScript,
  removeRulesScript,
  resetConnectionsScript,
} from "../../../../core/host/firewall";
import {
  beginForwardingScript,
  hasSystemdScript,
  listForwardedClientsScript,
  prepareForwardingScript,
  readForwardingStateScript,
  removeForwardingScript,
  startKeeperScript,
  stopForwardingScript,
  tryForwardingScript,
} from "../../../../core/host/firewall/forwarding";
import { modelHeldScript, modelScript } from "../script-models";

modelScript(applyRulesScript, ({ server }, { nftInput }) => {
  const peers = nftInput.match(/(?<=saddr )\S+/g);
  if (peers) server.rejectedPeers = [...peers];
  else server.portRule = "reject";
  return undefined;
});
modelScript(removeRulesScript, ({ server }) => void (server.portRule = undefined));
modelScript(checkRulesScript, ({ server }) => server.portRule !== undefined);
modelScript(canSurviveReloadScript, () => true);
modelScript(probeRulesScript, () => undefined);
modelScript(resetConnectionsScript, () => undefined);

modelScript(prepareForwardingScript, ({ server }) => {
  server.forwarding ??= { hasRule: false, hasKeeper: false };
});
modelScript(beginForwardingScript, ({ server, disk }, { toAddress, portPairs, stateFolder, port }) => {
  disk.write(`${stateFolder}/forward-${port}/destination`, `${toAddress} ${portPairs}\n`);
  const to = { address: toAddress, port: Number(portPairs.split(":")[1]) };
  server.forwarding = { hasKeeper: false, ...server.forwarding, to, hasRule: true };
});
modelScript(startKeeperScript, ({ server }) => {
  const { forwarding } = server;
  const output = "cannot create .keeper: Directory nonexistent";
  if (!forwarding) throw new CommandFailed(server.name, startKeeperScript.name, { code: 1, output });
  server.forwarding = { ...forwarding, hasRule: forwarding.to !== undefined, hasKeeper: true };
});
modelScript(stopForwardingScript, ({ server }) => {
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
modelScript(listForwardedClientsScript, () => []);
modelScript(hasSystemdScript, () => true);
modelHeldScript(tryForwardingScript, ({ server }, { port, toAddress }) =>
  server.lacksNat
    ? { firstLine: "Operation not supported" }
    : { firstLine: "ready", ports: [port], leadsTo: toAddress },
);
