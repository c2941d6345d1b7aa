/** The registry of step handlers, and the step kinds that each operation may contain. */
import type { Operation } from "../../engine/operation";
import type { DefinedHandler } from "../../zookeeper/steps/definition/define-step";
import { handlersOf } from "../../zookeeper/steps/definition/define-step";
import { ensembleHandlers } from "../../zookeeper/steps/install/kinds";
import { joined } from "../../zookeeper/steps/service/joined";
import { serviceHandlers } from "../../zookeeper/steps/service/kinds";
import { snapshotHandlers } from "../../zookeeper/steps/kinds";
import { stayedFenced } from "../../zookeeper/steps/fence/stayed-fenced";
import { treeHandlers } from "../../zookeeper/steps/tree/kinds";
import { consumerHandlers } from "../../consumers/drivers";
import { cleanSource } from "../../zookeeper/steps/finalize/clean-source";
import { disableSource } from "../../zookeeper/steps/finalize/disable-source";
import { markFinalized } from "../../zookeeper/steps/finalize/mark-finalized";
import { forwardingHandlers } from "../../zookeeper/steps/forwarding/steps";
import { openPort } from "../../zookeeper/steps/cutover/open-port";
import { tellClients } from "../../zookeeper/steps/cutover/tell-clients";
import { start } from "../../zookeeper/steps/service/start";
import { stop } from "../../zookeeper/steps/service/stop";
import { cleanStaging } from "../../zookeeper/steps/seed/clean-staging";
import { checkReconnected } from "../../zookeeper/steps/cutover/reconnected";
import { rejoin } from "../../zookeeper/steps/undo/rejoin";
import { tryLogin } from "../../zookeeper/steps/install/try-login";
import { resumeExpiry } from "../../zookeeper/steps/service/resume-expiry";

type Handlers = Readonly<Record<string, DefinedHandler>>;

const OF_INSTALLATION = { ...ensembleHandlers, ...serviceHandlers };

/** Limits what a forged journal can do: for example, a move can never delete the source's data. */
const ALLOWED: Readonly<Record<Operation["kind"], Handlers>> = {
  move: {
    ...serviceHandlers,
    ...snapshotHandlers,
    ...forwardingHandlers,
    ...treeHandlers,
    ...consumerHandlers,
    ...handlersOf([tryLogin]),
  },
  repoint: { ...consumerHandlers, ...handlersOf([stayedFenced]) },
  // Includes the steps that a move may defer.
  maintenance: {
    ...forwardingHandlers,
    ...handlersOf([resumeExpiry, start, stop, openPort, tellClients, cleanStaging, checkReconnected, rejoin]),
  },
  finalize: { ...forwardingHandlers, ...handlersOf([joined, disableSource, cleanSource, markFinalized]) },
  install: OF_INSTALLATION,
  remove: OF_INSTALLATION,
};

export const handlers: Handlers = Object.fromEntries(Object.values(ALLOWED).flatMap(Object.entries));

export function isAllowed(operation: Operation, kind: string): boolean {
  return Object.hasOwn(ALLOWED[operation.kind], kind);
}

export function handlersFor(operation: Operation): Handlers {
  return Object.fromEntries(Object.entries(handlers).filter(([kind]) => isAllowed(operation, kind)));
}
