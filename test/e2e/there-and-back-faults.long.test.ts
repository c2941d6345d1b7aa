/** Network, disk and clock faults and dead hosts during moves with the default strategy, which is live here. */
import { testThereAndBack } from "./faults/there-and-back";

testThereAndBack(undefined);
