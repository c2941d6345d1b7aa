/** Network, disk and clock faults and dead hosts during moves by snapshot. */
import { testThereAndBack } from "./faults/there-and-back";

testThereAndBack("snapshot");
