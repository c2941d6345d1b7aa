/** The handlers of the steps of the tree strategy, which copies znodes through the client protocol. */
import { indexHandlersByKind } from "../definition/define-step";
import { copyBulk } from "./copy-bulk";
import { verifyCopy } from "./verify-copy";
import { retireData } from "./start-target";
import { backUpData } from "./back-up-data";

export const treeHandlers = indexHandlersByKind([backUpData, copyBulk, verifyCopy, retireData]);
