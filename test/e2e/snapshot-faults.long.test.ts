/** Hosts lose power or become unreachable for the operator during moves by snapshot. */
import { testLostHosts } from "./faults/lost-host";

testLostHosts("snapshot");
