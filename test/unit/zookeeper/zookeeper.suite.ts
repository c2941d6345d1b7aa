/** Runs this directory's test files that mock no module. */
import { loadSuite } from "../suites";

loadSuite(__filename);
