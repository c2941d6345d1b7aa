/** `npm run reference`: writes what is generated from the schemas. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateReferenceFiles } from "./generate";

for (const [file, text] of Object.entries(generateReferenceFiles())) {
  writeFileSync(join(__dirname, "../..", file), text);
  console.log(file);
}
