#!/bin/bash
# An imitation of Cloudera Manager 6, without its server. A real supervisord with its own socket runs all roles of the
# host, and a watcher stands between it and each JVM. At every boot the agent restores the roles' files on a tmpfs and
# starts the roles. The number in a role's name differs between hosts, and here also between boots.
. ./common.sh

agent=/opt/cloudera/cm-agent
install_packages
mkdir -p $agent/bin $agent/service/zookeeper /var/lib/cloudera-scm-agent
mv /usr/bin/supervisord /usr/bin/supervisorctl $agent/bin
# The agent brings a Python of its own, because the host may have no python3.
ln -s /usr/bin/python3.11 $agent/bin/python
sed -i "1c #!$agent/bin/python" $agent/bin/supervisord $agent/bin/supervisorctl
rm -r /etc/supervisor /etc/init.d/supervisor /lib/systemd/system/supervisor.service

useradd -r zookeeper
create_data_dir /var/lib/zookeeper zookeeper
install -d -o zookeeper /var/lib/zookeeper/version-2
chown zookeeper /var/log/zookeeper
{
  print_zoo_cfg /var/lib/zookeeper | sed s/2888:3888/3181:4181/
  printf '%s\n' minSessionTimeout=4000 maxSessionTimeout=60000 autopurge.purgeInterval=24 autopurge.snapRetainCount=5 leaderServes=yes
} > /var/lib/cloudera-scm-agent/zoo.cfg
echo $((MYID * 100)) > /var/lib/cloudera-scm-agent/last-process

install /dev/stdin $agent/service/zookeeper/zkserver.sh <<END
#!/bin/bash
echo \$1 > \$2/myid
exec java -cp "\$CONF_DIR:$RELEASE/conf:$RELEASE/*:$RELEASE/lib/*" $JVMFLAGS -Djava.net.preferIPv4Stack=true \\
  -Dzookeeper.log.dir=/var/log/zookeeper -Dzookeeper.root.logger=INFO,ROLLINGFILE -Dzookeeper.datadir.autocreate=false \\
  org.apache.zookeeper.server.quorum.QuorumPeerMain \$CONF_DIR/zoo.cfg
END

install /dev/stdin $agent/bin/cm <<'END'
#!/opt/cloudera/cm-agent/bin/python
"""`cm proc_watcher COMMAND…` runs a role beside a `cm redactor`, passes SIGTERM on, and exits with the role."""
import signal, subprocess, sys
if sys.argv[1] == "redactor":
    sys.exit(len(sys.stdin.read()))
redactor = subprocess.Popen([sys.argv[0], "redactor"], stdin=subprocess.PIPE)
role = subprocess.Popen(sys.argv[2:])
signal.signal(signal.SIGTERM, lambda *_: role.terminate())
sys.exit(role.wait())
END

install /dev/stdin $agent/bin/restore-files <<END
#!/bin/bash
set -e
run=/var/run/cloudera-scm-agent
number=\$((\$(cat /var/lib/cloudera-scm-agent/last-process) + 2))
echo \$number > /var/lib/cloudera-scm-agent/last-process
role=\$number-zookeeper-server
mkdir -p \$run/supervisor/include \$run/process
mount -t tmpfs -o mode=751 cm_processes \$run/process
install -d -m 751 -o zookeeper \$run/process/\$role
install -m 640 -o zookeeper /var/lib/cloudera-scm-agent/zoo.cfg \$run/process/\$role
printf '%s\n' "[program:\$role]" 'command=$agent/bin/cm proc_watcher $agent/service/zookeeper/zkserver.sh $MYID /var/lib/zookeeper' \\
  user=zookeeper autorestart=true startsecs=20 "environment=CONF_DIR=\$run/process/\$role" > \$run/supervisor/include/\$role.conf
printf '%s\n' "[program:\$((number + 1))-hdfs-DATANODE]" 'command=$NEIGHBOUR' user=nobody > \$run/supervisor/include/datanode.conf
printf '%s\n' '[unix_http_server]' file=\$run/supervisor/supervisord.sock username=agent password=\$RANDOM\$RANDOM > /run/cm-socket
{
  cat /run/cm-socket
  printf '%s\n' '[supervisorctl]' serverurl=unix://\$run/supervisor/supervisord.sock
  tail -n 2 /run/cm-socket
  printf '%s\n' '[supervisord]' logfile=/var/log/supervisord.log '[include]' "files=\$run/supervisor/include/*.conf" \\
    '[rpcinterface:supervisor]' supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
} | install -m 600 /dev/stdin \$run/supervisor/supervisord.conf
rm /run/cm-socket
END

write_unit cloudera-scm-supervisord '[Service]' WorkingDirectory=-/var/run/cloudera-scm-agent/supervisor \
  ExecStartPre=$agent/bin/restore-files "ExecStart=$agent/bin/python $agent/bin/../bin/supervisord -n"
enable_units cloudera-scm-supervisord
