/** Migrates away from an imitation of Ambari, whose agent's unit also holds another service, and rolls back. */
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "ambari" },
  {
    stackFile: /start: .*runuser -u zookeeper -- env ZOOCFGDIR=\S+ \S+zkServer\.sh start/,
    preview: [/Before the move, turn on maintenance mode for ZooKeeper in Ambari/],
  },
);
