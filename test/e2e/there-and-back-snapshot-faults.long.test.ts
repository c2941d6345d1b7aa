/** Network, disk and clock faults and dead hosts during moves by snapshot. */
import { testRoundTripFaults } from "./faults/there-and-back";

testRoundTripFaults("snapshot");
