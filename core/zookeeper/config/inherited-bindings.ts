/**
 * Chooses the addresses to which a new ensemble binds its ports, so that no port becomes reachable from more places than before.
 *
 * Each new port has a *counterpart* among the ports of the old ensemble, and inherits its binding:
 *
 * | the counterpart is bound to | setting of the new port                                                              |
 * | --------------------------- | ------------------------------------------------------------------------------------ |
 * | all addresses               | none, which also means all addresses                                                 |
 * | one address of its host     | each new server's own address                                                        |
 * | loopback                    | 127.0.0.1                                                                            |
 * | loopback, and has clients   | none. Those clients could not reach a new host's loopback, so the operator must choose |
 */
import {
  ADDRESS_KEYS,
  BINDABLE_ROLES,
  findMainClientPort,
  isAddressKey,
  listEnsemblePorts,
  OWN_ADDRESS,
  type BindableRole,
  type OpenPort,
  type PortRole,
} from "./open-ports";
import type { EnsembleSettings } from "./setting-values";

const LOOPBACK_ADDRESS = "127.0.0.1";

/** Returns the settings that bind each new port as its counterpart is bound, whether or not the new servers open it. */
export function selectInheritedBindings(source: EnsembleSettings): Record<string, string> {
  const oldPorts = listEnsemblePorts(source);
  const bindings: Record<string, string> = {};
  for (const role of BINDABLE_ROLES) {
    const address = chooseInheritedAddress(role, oldPorts);
    if (address !== undefined) bindings[ADDRESS_KEYS[role]] = address;
  }
  return bindings;
}

/** @returns undefined if the new port gets no setting */
function chooseInheritedAddress(role: BindableRole, oldPorts: readonly OpenPort[]): string | undefined {
  const [old] = findCounterparts(role, oldPorts);
  if (!old || old.binding === "all") return undefined;
  if (old.binding === "own") return OWN_ADDRESS;
  if (takesOverClients(role, old, oldPorts)) return undefined;
  return LOOPBACK_ADDRESS;
}

/**
 * Whether the new port is a client port whose counterpart is the port that the old ensemble's clients use. That also holds for a
 * new TLS port if the old servers have only a plaintext port, because that port is then its counterpart.
 */
function takesOverClients(role: BindableRole, counterpart: OpenPort, oldPorts: readonly OpenPort[]): boolean {
  const isForClients = role === "client" || role === "TLS";
  return isForClients && counterpart === findMainClientPort(oldPorts);
}

/**
 * Returns the counterparts of a new port, which are the first of these that the old servers have:
 * 1. The ports with the same role.
 * 2. For the port that serves observers, the quorum ports.
 * 3. The port that their clients use, because every port shows some of the data.
 */
export function findCounterparts(role: PortRole, oldPorts: readonly OpenPort[]): OpenPort[] {
  const sameRole = oldPorts.filter((open) => open.role === role);
  if (sameRole.length > 0) return sameRole;
  const quorumPorts = oldPorts.filter((open) => open.role === "quorum");
  if (role === "observer" && quorumPorts.length > 0) return quorumPorts;
  const mainClientPort = findMainClientPort(oldPorts);
  return mainClientPort ? [mainClientPort] : [];
}

/** Whether {@link selectInheritedBindings} can return this setting. */
export function isInheritedBinding(key: string, value: string): boolean {
  return isAddressKey(key) && (value === OWN_ADDRESS || value === LOOPBACK_ADDRESS);
}
