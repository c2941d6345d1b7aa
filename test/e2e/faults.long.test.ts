/** Hosts lose their power, or the operator cannot reach them, during moves with the default strategy, which is live here. */
import { testLostHosts } from "./faults/lost-host";

testLostHosts(undefined);
