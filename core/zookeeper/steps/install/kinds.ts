/** The steps that install and remove an ensemble. Their order is in `plan.ts` and `plan-removal.ts`. */
import { indexHandlersByKind } from "../definition/define-step";
import { configure } from "./configure";
import { fetchRelease } from "./fetch";
import { checkMetrics } from "./check-metrics";
import { remove } from "./remove";
import { unpack } from "./unpack";

export const ensembleHandlers = indexHandlersByKind([fetchRelease, unpack, configure, checkMetrics, remove]);
