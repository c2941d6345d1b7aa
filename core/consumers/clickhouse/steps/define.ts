/** What all of ClickHouse's steps are written with. */
import { consumerStepDefiner, type ConsumerStepContext } from "../../define-step";
import type { Between } from "../../driver";
import { clickhouseSchema, type ClickHouseArgs } from "../args";

export const defineClickHouseStep = consumerStepDefiner(clickhouseSchema);

export type Subject = Between<ClickHouseArgs>;
export type Context<Params = unknown> = ConsumerStepContext<ClickHouseArgs, Params>;
