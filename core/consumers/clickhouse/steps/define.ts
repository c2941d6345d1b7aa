/** The step definer and the types shared by all ClickHouse steps. */
import { consumerStepDefiner, type ConsumerStepContext } from "../../define-step";
import type { Between } from "../../driver";
import { clickhouseSchema, type ClickHouseArgs } from "../args";

export const defineClickHouseStep = consumerStepDefiner(clickhouseSchema);

export type Subject = Between<ClickHouseArgs>;
export type Context<Params = unknown> = ConsumerStepContext<ClickHouseArgs, Params>;
