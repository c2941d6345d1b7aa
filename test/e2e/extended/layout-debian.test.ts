/** Migrates away from Debian's package, whose generated unit has no main pid, and rolls back. */
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "debian" },
  { stackFile: /run by systemd \(zookeeper\.service\)/, preview: [/stop systemctl stop zookeeper\.service/] },
);
