/** Network, disk and clock faults and dead hosts during moves with the default strategy, which is live here. */
import { registerRoundTripFaultTests } from "./round-trip";

registerRoundTripFaultTests(undefined);
