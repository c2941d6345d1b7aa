/** Runs the test files that mock no module and have no nearer suite. */
import { loadSuite } from "./suites";

loadSuite(__filename);
