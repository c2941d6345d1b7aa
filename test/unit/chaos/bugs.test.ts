/** `npm run chaos -- mutants` needs a lab and many minutes. This checks that the bugs that it inserts still fit the sources. */
import { readFileSync } from "node:fs";
import { MUTANTS } from "../../chaos/bugs";

test.each(MUTANTS)("$name: its place is there, once", ({ file, text }) => {
  expect(readFileSync(file, "utf8").split(text)).toHaveLength(2);
});
