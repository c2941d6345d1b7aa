/**
 * Hosts lose power or become unreachable for the operator during moves with the default strategy, which is live here.
 */
import { registerLostHostTests } from "./lost-host";

registerLostHostTests(undefined);
