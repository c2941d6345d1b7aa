/** Every kind of step that a ClickHouse plan may have, in the order of a move. */
import { handlersOf } from "../../../zookeeper/define-step";
import { blockServer } from "./block-server";
import { checkNoneWasStarted } from "./check-none-was-started";
import { editConfig } from "./edit-config";
import { ensureServerIsDown } from "./ensure-server-is-down";
import { redirection } from "./await-redirect";
import { verifyHealthy } from "./verify-healthy";
import { reconnect } from "./reconnect";
import { stopServer } from "./stop-server";
import { tryCanary } from "./try-canary";
import { tryEdit } from "./try-edit";
import { tryReload } from "./try-reload";

export const clickhouseHandlers = handlersOf([
  tryEdit,
  tryReload,
  stopServer,
  blockServer,
  redirection,
  ensureServerIsDown,
  checkNoneWasStarted,
  editConfig,
  reconnect,
  verifyHealthy,
  tryCanary,
]);
