/** Migrates ZooKeeper 3.4.5 on hosts with the tools of CentOS 7 away from an imitation of Cloudera Manager, and rolls back. */
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "cloudera", oldHosts: true },
  {
    stackFile: /run by Cloudera Manager's supervisord \(zookeeper-server\)/,
    preview: [
      /stop \/opt\/cloudera\/cm-agent\/bin\/supervisorctl -c \S+supervisord\.conf stop/,
      /Before the move, put the ZooKeeper service into maintenance mode in Cloudera Manager/,
    ],
  },
);
