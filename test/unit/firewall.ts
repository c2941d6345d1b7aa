/** Fakes for the scripts of `core/host/firewall`. */
import {
  canSurviveReloadScript,
  checkRulesScript,
  probeRulesScript,
  removeRulesScript,
} from "../../core/host/firewall";
import {
  findBridgedPeersScript,
  hasSystemdScript,
  listForwardedClientsScript,
  readForwardingStateScript,
} from "../../core/host/firewall/forwarding";
import { listRulesScript } from "../../core/host/firewall/port-filter";
import type { FakeHost } from "./fake-host";

/** Gives the host a working firewall that has no rules and forwards nothing. */
export function fakeEmptyFirewall(host: FakeHost): FakeHost {
  return host
    .on(probeRulesScript, () => undefined)
    .on(canSurviveReloadScript, () => true)
    .on(checkRulesScript, () => false)
    .on(removeRulesScript, () => undefined)
    .on(readForwardingStateScript, () => "none" as const)
    .on(listForwardedClientsScript, () => ({ connections: [], addresses: [] }))
    .on(findBridgedPeersScript, () => [])
    .on(listRulesScript, () => "")
    .on(hasSystemdScript, () => false);
}
