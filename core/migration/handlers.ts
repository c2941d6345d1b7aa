/** Every kind of step, who carries it out, and which operations may have it. */
import type { Operation } from "../engine/operation";
import type { DefinedHandler } from "../zookeeper/define-step";
import { handlersOf } from "../zookeeper/define-step";
import { ensembleHandlers } from "../zookeeper/install/kinds";
import { joined } from "../zookeeper/service/joined";
import { serviceHandlers } from "../zookeeper/service/kinds";
import { snapshotHandlers } from "../zookeeper/snapshot/kinds";
import { stayedFenced } from "../zookeeper/snapshot/stayed-fenced";
import { treeHandlers } from "../zookeeper/tree/kinds";
import { consumerHandlers } from "../consumers/drivers";
import { cleanSource } from "./finalize/clean-source";
import { disableSource } from "./finalize/disable-source";
import { markFinalized } from "./finalize/mark-finalized";
import { forwardingHandlers } from "../zookeeper/forwarding/steps";
import { openPort } from "../zookeeper/live/open-port";
import { tellClients } from "../zookeeper/live/tell-clients";
import { start } from "../zookeeper/service/start";
import { stop } from "../zookeeper/service/stop";
import { cleanStaging } from "../zookeeper/snapshot/clean-staging";
import { checkReconnected } from "../zookeeper/live/reconnected";
import { rejoin } from "../zookeeper/snapshot/rejoin";
import { tryLogin } from "../zookeeper/security/try-login";
import { resumeExpiry } from "../zookeeper/service/resume-expiry";

type Handlers = Readonly<Record<string, DefinedHandler>>;

const OF_INSTALLATION = { ...ensembleHandlers, ...serviceHandlers };

/** So a move from a journal can never delete the source's data, for example. */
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
