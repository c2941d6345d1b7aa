/** Runs the tests of consumers and their writers apart from the other model tests, so that two cores can share the model. */
import "../operator";
import { loadSuite } from "../../suites";

loadSuite(__filename);
