/** The steps that install and remove an ensemble. Their order is in `plan.ts` and `plan-removal.ts`. */
import { handlersOf } from "../definition/define-step";
import { configure } from "./configure";
import { fetchRelease } from "./fetch";
import { metrics } from "./metrics";
import { remove } from "./remove";
import { unpack } from "./unpack";

export const ensembleHandlers = handlersOf([fetchRelease, unpack, configure, metrics, remove]);
