/** Installs Debian's ufw, firewalld and Docker on a running lab host that has systemd. */
import { ensurePackageGroup, type PackageGroup } from "../../lab/assets";
import type { LabHost } from "../../lab/host";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { runOrThrow } from "../../lab/shell";

/** The port that the container of {@link installDocker} publishes. */
export const WEB_PORT = 8088;

/** Runs a bash script that stops at its first failure. @returns its trimmed output */
export async function runOnHost(host: LabHost, script: string): Promise<string> {
  // Without the option, bash reads ~/.bashrc, because its standard input is a socket.
  return (await runOrThrow(host.buildNsenterCommand(["bash", "--norc", "-ec", script]))).trim();
}

/** @param allowed the only addresses that may connect to the client port */
export async function installUfw(host: LabHost, allowed: readonly string[]): Promise<void> {
  await copyPackages(host, "ufw");
  await runOnHost(
    host,
    `cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw/
    ufw allow 22,2888,3888/tcp
    for address in ${allowed.join(" ")}; do ufw allow proto tcp from "$address" to any port ${ZK_CLIENT_PORT}; done
    ufw --force enable
    systemctl enable ufw`,
  );
}

/** @param allowed the only addresses that may connect to the client port */
export async function installFirewalld(host: LabHost, allowed: readonly string[]): Promise<void> {
  await copyPackages(host, "firewalld");
  const rules = allowed.map(
    (address) =>
      `--add-rich-rule='rule family=ipv4 source address=${address} port port=${ZK_CLIENT_PORT} protocol=tcp accept'`,
  );
  await runOnHost(
    host,
    `ln -sf org.fedoraproject.FirewallD1.server.policy.choice /usr/share/polkit-1/actions/org.fedoraproject.FirewallD1.policy
    systemctl daemon-reload
    systemctl start dbus.socket dbus firewalld
    firewall-cmd --permanent --add-port=2888/tcp --add-port=3888/tcp
    firewall-cmd --permanent ${rules.join(" ")}
    firewall-cmd --reload`,
  );
}

/** Starts an engine, and a web server in a container whose nearly empty image borrows the host's /usr. */
export async function installDocker(host: LabHost): Promise<void> {
  await copyPackages(host, "docker");
  await runOnHost(
    host,
    `rm /lib/systemd/system/{docker,containerd}.*
    printf '%s\\n' '[Unit]' After=network-online.target '[Service]' Type=notify Delegate=yes KillMode=process \\
      'ExecStart=/usr/sbin/dockerd --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs' \\
      '[Install]' WantedBy=multi-user.target >/etc/systemd/system/docker.service
    systemctl daemon-reload
    systemctl enable --now docker
    mkdir -p /srv/image/etc
    cp -a /bin /lib /lib64 /srv/image
    tar -C /srv/image -c . | docker import - localhost/web
    docker run -d --pull never --restart always -p ${WEB_PORT}:${WEB_PORT} -v /usr:/usr:ro localhost/web \\
      /usr/bin/python3 -m http.server ${WEB_PORT}`,
  );
}

async function copyPackages(host: LabHost, group: PackageGroup): Promise<void> {
  const directory = await ensurePackageGroup(group);
  const extract = host.buildNsenterCommand([
    "tar",
    "-x",
    "--skip-old-files",
    "--keep-directory-symlink",
    "-C",
    "/",
  ]);
  await runOrThrow(["sh", "-c", 'tar -C "$0" -c . | "$@"', directory, ...extract]);
  await runOnHost(
    host,
    "ldconfig; for tool in ip{,6}tables{,-save,-restore}; do ln -sf xtables-nft-multi /usr/sbin/$tool; done",
  );
}
