/** Hosts lose power or become unreachable for the operator during moves by snapshot. */
import { registerLostHostTests } from "../faults/lost-host";

registerLostHostTests("snapshot");
