/** Migrates away from servers that a user has started from a login shell, which alone knows Java, and rolls back. */
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "tarball" },
  {
    stackFile: /start: cd \/opt\/module\/zookeeper && runuser -u hadoop -- env JAVA_HOME=\/opt\/module\/jdk /,
    preview: [/dataDir \/opt\/module\/zookeeper\/zkData/],
    startsAtBoot: false,
  },
);
