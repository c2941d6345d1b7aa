/** Network, disk and clock faults and dead hosts during moves by snapshot. */
import { testRoundTripFaults } from "./faults/round-trip";

testRoundTripFaults("snapshot");
