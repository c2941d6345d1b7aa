/** Network, disk and clock faults and dead hosts during moves by snapshot. */
import { registerRoundTripFaultTests } from "../faults/round-trip";

registerRoundTripFaultTests("snapshot");
