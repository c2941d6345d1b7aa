/**
 * Hosts lose power or become unreachable for the operator during moves with the default strategy, which is live here.
 */
import { testLostHosts } from "./faults/lost-host";

testLostHosts(undefined);
