/** Migrates away from a forking unit that restarts on failure, as Ansible roles install it, and rolls back. */
import { testLayoutRoundTrip } from "../harness/layout-round-trip";

testLayoutRoundTrip(
  { layout: "ansible" },
  {
    stackFile: /run by systemd \(zookeeper\.service\)/,
    preview: [/stop systemctl stop zookeeper\.service/, /a comment names Ansible/],
  },
);
