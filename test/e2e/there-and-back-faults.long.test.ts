/** Faults of networks, disks and clocks, and dead hosts, during moves with the default strategy, which is live here. */
import { testThereAndBack } from "./faults/there-and-back";

testThereAndBack(undefined);
