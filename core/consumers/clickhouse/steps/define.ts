/** The step definer and the types shared by all ClickHouse steps. */
import { createConsumerStepDefiner, type ConsumerStepContext } from "../../define-step";
import type { ConsumerEndpoints } from "../../driver";
import { clickhouseSchema, type ClickHouseArgs } from "../args";

export const defineClickHouseStep = createConsumerStepDefiner(clickhouseSchema);

export type Subject = ConsumerEndpoints<ClickHouseArgs>;
export type Context<Params = unknown> = ConsumerStepContext<ClickHouseArgs, Params>;
