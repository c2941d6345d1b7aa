#!/bin/bash
# Installs HDFS with automatic failover, and HBase, as systemd units on a lab host. Starts nothing.
# The servers are real. The Maven artifacts have no launchers, so bin/hdfs and bin/hbase are imitations that start the
# JVM the way the real ones do: with CLASSPATH in the environment, -Dproc_COMMAND and the home directory as a property.
# They run Debian's Java 17, because Hadoop 3.4.2 calls Subject.getSubject, which fails in Java 25.
# Arguments: the directory of the jars, and the names of the ZooKeeper hosts, separated by commas.
set -eu
jars=$1 quorum=$2

write_site() {
  local file=$1 setting
  shift
  {
    echo '<configuration>'
    for setting; do
      printf '  <property>\n    <name>%s</name>\n    <value>%s</value>\n  </property>\n' "${setting%%=*}" "${setting#*=}"
    done
    echo '</configuration>'
  } >"$file"
}

# write_launcher NAME PRODUCT CLASSPATH CASES
write_launcher() {
  local opened=(java.nio sun.nio.ch java.lang java.lang.reflect jdk.internal.misc jdk.internal.ref)
  cat >"/opt/$2/bin/$1" <<END
#!/bin/sh
command=\$1; shift
case \$command in $4 *) class=\$command ;; esac
export CLASSPATH='$3:/opt/hadoop/lib/*:/opt/hadoop/web'
exec /usr/bin/java -Dproc_\$command -D$2.home.dir=/opt/$2 -Xmx400m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 \\
  -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote -Djava.net.preferIPv4Stack=true \\
  $(printf -- '--add-opens=java.base/%s=ALL-UNNAMED ' "${opened[@]}") "\$class" "\$@"
END
  chmod 755 "/opt/$2/bin/$1"
}

# write_unit NAME USER COMMAND
write_unit() {
  printf '%s\n' '[Service]' "User=$2" "ExecStart=$3" SuccessExitStatus=143 "StandardOutput=append:/var/log/$1.log" \
    StandardError=inherit >"/etc/systemd/system/$1.service"
}

mkdir -p /etc/{hadoop,hbase}/conf /opt/{hadoop,hbase}/bin /opt/hadoop/lib \
  /opt/hadoop/web/{webapps/{hdfs,journal,datanode,static},hbase-webapps/{master,regionserver,static}}
mount --bind "$jars" /opt/hadoop/lib
useradd -r hdfs
useradd -r hbase
install -d -o hdfs /data

printf '%s\n' log4j.rootLogger=INFO,c log4j.appender.c=org.apache.log4j.ConsoleAppender log4j.appender.c.target=System.err \
  log4j.appender.c.layout=org.apache.log4j.PatternLayout \
  "log4j.appender.c.layout.ConversionPattern=%d{yyyy-MM-dd'T'HH:mm:ss.SSSXXX} %p %c{1}: %m%n" >/etc/hadoop/conf/log4j.properties
write_site /etc/hadoop/conf/core-site.xml fs.defaultFS=hdfs://ns hadoop.tmp.dir=/data \
  "ha.zookeeper.quorum=${quorum//,/:2181,}:2181"
write_site /etc/hadoop/conf/hdfs-site.xml dfs.nameservices=ns dfs.ha.namenodes.ns=nn1,nn2 \
  dfs.namenode.rpc-address.ns.nn1=app1:8020 dfs.namenode.http-address.ns.nn1=app1:9870 \
  dfs.namenode.rpc-address.ns.nn2=app2:8020 dfs.namenode.http-address.ns.nn2=app2:9870 \
  dfs.namenode.shared.edits.dir=qjournal://app1:8485/ns dfs.journalnode.edits.dir=/data/journal \
  dfs.ha.automatic-failover.enabled=true 'dfs.ha.fencing.methods=shell(/bin/true)' dfs.replication=1 \
  dfs.namenode.safemode.extension=0 \
  dfs.client.failover.proxy.provider.ns=org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider
write_site /etc/hbase/conf/hbase-site.xml hbase.rootdir=hdfs://ns/hbase hbase.cluster.distributed=true \
  "hbase.zookeeper.quorum=$quorum" hbase.zookeeper.property.clientPort=2181 hbase.wal.provider=filesystem \
  hbase.regionserver.handler.count=4

hdfs=org.apache.hadoop.hdfs hbase=org.apache.hadoop.hbase
write_launcher hdfs hadoop /etc/hadoop/conf "namenode) class=$hdfs.server.namenode.NameNode ;;
  datanode) class=$hdfs.server.datanode.DataNode ;; journalnode) class=$hdfs.qjournal.server.JournalNode ;;
  zkfc) class=$hdfs.tools.DFSZKFailoverController ;; haadmin) class=$hdfs.tools.DFSHAAdmin ;;
  dfs) class=org.apache.hadoop.fs.FsShell ;;"
write_launcher hbase hbase /etc/hbase/conf:/etc/hadoop/conf "master) class=$hbase.master.HMaster ;;
  regionserver) class=$hbase.regionserver.HRegionServer ;; canary) class=$hbase.tool.CanaryTool ;;"
for role in namenode datanode journalnode zkfc; do write_unit "hadoop-hdfs-$role" hdfs "/opt/hadoop/bin/hdfs $role"; done
for role in master regionserver; do write_unit "hbase-$role" hbase "/opt/hbase/bin/hbase $role start"; done
systemctl daemon-reload
