/**
 * Copies the TypeScript examples and the README's program to test/fixtures/last-release/, where `npm test` checks them against later
 * code. `npm version` runs this for each release.
 */
import { globSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { CHECKOUT } from "./setup/paths.mjs";

const COPIES = join(CHECKOUT, "test/fixtures/last-release");

for (const copy of globSync("*.ts", { cwd: COPIES })) rmSync(join(COPIES, copy));
for (const example of globSync("examples/*/index.ts", { cwd: CHECKOUT }))
  writeFileSync(join(COPIES, `${basename(dirname(example))}.ts`), readFileSync(join(CHECKOUT, example)));

const [, program] = /^```ts\n(.*?)^```/ms.exec(readFileSync(join(CHECKOUT, "README.md"), "utf8"));
writeFileSync(join(COPIES, "readme.ts"), program);
