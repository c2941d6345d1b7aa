/** Runs this directory's test files that use only the mocks of operator.ts. */
import "./operator";
import { loadSuite } from "../suites";

loadSuite(__filename);
