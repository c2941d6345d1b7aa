/** The steps that start and stop servers. */
import { handlersOf } from "../definition/define-step";
import { joined } from "./joined";
import { sessionIds, sessionIdsOnUndo } from "./session-ids";
import { start } from "./start";
import { stop } from "./stop";

export const serviceHandlers = handlersOf([stop, start, joined, sessionIds, sessionIdsOnUndo]);
