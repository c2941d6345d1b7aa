/** The handlers of the steps of the tree strategy, which copies znodes through the client protocol. */
import { indexHandlersByKind } from "../definition/define-step";
import { backUpData } from "./back-up-data";
import { checkAccess } from "./check-access";
import { copyBulk } from "./copy-bulk";
import { removeReceipts } from "./remove-receipts";
import { retireData } from "./start-target";
import { verifyCopy } from "./verify-copy";

export const treeHandlers = indexHandlersByKind([
  checkAccess,
  backUpData,
  copyBulk,
  verifyCopy,
  removeReceipts,
  retireData,
]);
