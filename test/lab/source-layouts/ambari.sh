#!/bin/bash
# An imitation of Ambari, without its server. The agent is a unit that starts each component through su, so all of them
# are in its cgroup. At every boot it recreates the pid directory, rewrites myid and starts the server.
. ./common.sh

home=/usr/hdp/2.6/zookeeper
mkdir -p /usr/hdp/2.6 /usr/hdp/current /etc/zookeeper
cp -a "$RELEASE" $home
rm $home/conf/java.env
mv $home/conf /etc/zookeeper/conf
ln -s /etc/zookeeper/conf $home/conf
ln -s $home /usr/hdp/current/zookeeper-server

groupadd hadoop
useradd -m -g hadoop zookeeper
create_data_dir /hadoop/zookeeper zookeeper
chown zookeeper /var/log/zookeeper
print_zoo_cfg /hadoop/zookeeper | sed /^dataLogDir/d > /etc/zookeeper/conf/zoo.cfg
cat > /etc/zookeeper/conf/zookeeper-env.sh <<END
export ZOO_LOG_DIR=/var/log/zookeeper
export ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid
export SERVER_JVMFLAGS='$JVMFLAGS'
END

install /dev/stdin /usr/sbin/ambari-agent <<END
#!/bin/bash
install -d -o zookeeper -g hadoop /var/run/zookeeper
echo $MYID > /hadoop/zookeeper/myid
su nobody -s /bin/sh -c '$NEIGHBOUR &'
su zookeeper -l -s /bin/bash -c '. /etc/zookeeper/conf/zookeeper-env.sh
  env ZOOCFGDIR=/usr/hdp/current/zookeeper-server/conf ZOOCFG=zoo.cfg /usr/hdp/current/zookeeper-server/bin/zkServer.sh start'
touch /run/ambari-agent.started
sleep infinity
END
write_unit ambari-agent '[Service]' ExecStart=/usr/sbin/ambari-agent KillMode=process
enable_units ambari-agent

# zkServer.sh waits for a second after it has launched the server, which may serve by then. Until the script returns, the
# server descends from the agent, and discovery takes the agent's unit for its supervisor.
timeout 60 sh -c 'until [ -e /run/ambari-agent.started ]; do sleep 0.1; done'
