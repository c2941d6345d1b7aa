/** Setup is plain JavaScript, and repeats two versions that the TypeScript sources define. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { RECOMMENDED_VERSION } from "../../../core/zookeeper/config/releases";
import { PUBLISHED_PROCEDURE_VERSION } from "../../lab/assets";

const readSource = (path: string) => readFileSync(join(__dirname, "../../..", path), "utf8");

test("the lab's default target is the recommended release", () => {
  expect(readSource("scripts/setup/paths.mjs")).toContain(`TARGET_ZOOKEEPER = "${RECOMMENDED_VERSION}"`);
});

test("setup and the lab agree on the release of the published procedure", () => {
  expect(readSource("scripts/setup/paths.mjs")).toContain(
    `PUBLISHED_PROCEDURE_ZOOKEEPER = "${PUBLISHED_PROCEDURE_VERSION}"`,
  );
});

test.each([
  ["new-machines", RECOMMENDED_VERSION],
  ["typescript", RECOMMENDED_VERSION],
  ["clickhouse", RECOMMENDED_VERSION],
])("the example %s names %s", (example, version) => {
  expect(readSource(`examples/${example}/index.ts`)).toContain(`apache-zookeeper-${version}-bin.tar.gz`);
});
