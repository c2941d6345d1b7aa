/** Prints a folder with Kafka and Curator in `lib/`, and kazoo in `python/`, for the tests that need them. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { asProgram } from "./setup.mjs";
import { cacheDir } from "./setup/paths.mjs";
import { makeFolder, run } from "./setup/steps.mjs";
import { jarsOfArtifacts } from "./setup/zookeeper-jars.mjs";

/** 3.9 is the last Kafka that works with ZooKeeper. */
const ARTIFACTS = [
  "org.apache.kafka:kafka_2.13:3.9.1",
  "org.apache.curator:curator-recipes:5.7.1",
  "org.slf4j:slf4j-reload4j:1.7.36",
];
const KAZOO = "kazoo==2.10.0";

await asProgram(async () => {
  const home = join(cacheDir(), "real-clients-1");
  if (!existsSync(home))
    await makeFolder(home, async (folder) => {
      await jarsOfArtifacts(ARTIFACTS, folder, "Kafka and Curator");
      await run("pip3", ["install", "--quiet", "--target", join(folder, "python"), KAZOO], {
        title: "fetching kazoo",
      });
    });
  console.log(home);
});
