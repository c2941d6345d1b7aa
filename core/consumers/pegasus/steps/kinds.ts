/** Every kind of step that a Pegasus plan may have, in the order of a move. */
import { handlersOf } from "../../../zookeeper/define-step";
import { checkNoMetaThere } from "./check-no-meta-there";
import { clearRoot } from "./clear-root";
import { copyAgain } from "./copy-again";
import { editConfig } from "./edit-config";
import { ensureMetaIsDown } from "./ensure-meta-is-down";
import { verifyHealthy } from "./verify-healthy";
import { recordCluster } from "./record-cluster";
import { recoverMetadata } from "./recover-metadata";
import { restoreLevel } from "./restore-level";
import { restoreTableSettings } from "./restore-settings";
import { saveTableSettings } from "./save-settings";
import { setBlind } from "./set-blind";
import { startMeta } from "./start-meta";
import { stayedDown } from "./stayed-down";
import { stopMeta } from "./stop-meta";
import { tryCanary } from "./try-canary";
import { unlockBackups } from "./unlock-backups";
import { waitForLeases } from "./wait-for-leases";

export const pegasusHandlers = handlersOf([
  checkNoMetaThere,
  recordCluster,
  setBlind,
  stopMeta,
  unlockBackups,
  ensureMetaIsDown,
  copyAgain,
  saveTableSettings,
  clearRoot,
  editConfig,
  stayedDown,
  waitForLeases,
  startMeta,
  recoverMetadata,
  restoreTableSettings,
  restoreLevel,
  verifyHealthy,
  tryCanary,
]);
