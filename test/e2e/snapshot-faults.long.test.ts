/** Hosts lose their power, or the operator cannot reach them, during moves by snapshot. */
import { testLostHosts } from "./faults/lost-host";

testLostHosts("snapshot");
