/** The step definer and the types shared by all ClickHouse steps. */
import { createConsumerStepDefiner, type ConsumerStepContext } from "../../define-step";
import type { ConsumerAndEnsembles } from "../../driver";
import { clickhouseSchema, type ClickHouseArgs } from "../args";

export const defineClickHouseStep = createConsumerStepDefiner(clickhouseSchema);

export type Subject = ConsumerAndEnsembles<ClickHouseArgs>;
export type Context<Params = unknown> = ConsumerStepContext<ClickHouseArgs, Params>;
