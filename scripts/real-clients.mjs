/** Prints a directory with Kafka and Curator in `lib/`, and kazoo in `python/`, for the tests that need them. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { runMain } from "./setup.mjs";
import { getCacheDir } from "./setup/paths.mjs";
import { createDirectoryAtomically, runLogged } from "./setup/steps.mjs";
import { fetchArtifactJars } from "./setup/zookeeper-jars.mjs";

/** 3.9 is the last Kafka that works with ZooKeeper. */
const ARTIFACTS = [
  "org.apache.kafka:kafka_2.13:3.9.1",
  "org.apache.curator:curator-recipes:5.7.1",
  "org.apache.curator:curator-x-discovery:5.7.1",
  "org.slf4j:slf4j-reload4j:1.7.36",
];
const KAZOO = "kazoo==2.11.0";

await runMain(async () => {
  const home = join(getCacheDir(), "real-clients-3");
  if (!existsSync(home))
    await createDirectoryAtomically(home, async (directory) => {
      await fetchArtifactJars(ARTIFACTS, directory, "Kafka and Curator");
      await runLogged("pip3", ["install", "--quiet", "--target", join(directory, "python"), KAZOO], {
        title: "fetching kazoo",
      });
    });
  console.log(home);
});
