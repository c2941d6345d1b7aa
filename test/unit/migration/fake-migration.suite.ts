/** Runs this directory's test files that use only the mocks of fake-migration.ts. */
import "./fake-migration";
import { loadSuite } from "../suites";

loadSuite(__filename);
