# yaml-language-server: $schema=../docs/stack.schema.json
#
# A stack file that reproduces the published procedure for ClickHouse: see docs/concepts/published-procedures.md.
# The procedure's ports, data directories and heap are the defaults.
config:
  pulumi-zookeeper:source:
    hosts:
      zk-old1: { connection: { host: 192.0.2.11 } }
      zk-old2: { connection: { host: 192.0.2.12 } }
      zk-old3: { connection: { host: 192.0.2.13 } }

  pulumi-zookeeper:target:
    hosts:
      zk-new1: { connection: { host: 192.0.2.21 } }
      zk-new2: { connection: { host: 192.0.2.22 } }
      zk-new3: { connection: { host: 192.0.2.23 } }
    distribution:
      url: https://archive.apache.org/dist/zookeeper/zookeeper-3.7.1/apache-zookeeper-3.7.1-bin.tar.gz
      sha512: "" # 128 characters, from the .sha512 file beside the release
    logDir: /alidata1/log/zookeeper
    jvm:
      flags:
        - -Xms4096m -Xmx5120m -XX:+PrintGCDetails -XX:+PrintGCDateStamps -Xloggc:/alidata1/log/zookeeper/out/gc.log
        - -XX:+UseGCLogFileRotation -XX:NumberOfGCLogFiles=5 -XX:GCLogFileSize=20M
    service: zkServer # started by zkServer.sh, without a systemd unit

  pulumi-zookeeper:consumers:
    clickhouse:
      kind: clickhouse
      hosts:
        ck1: { connection: { host: 192.0.2.31 } }
        ck2: { connection: { host: 192.0.2.32 } }
      writers: # the jobs that write to ClickHouse are stopped during the copy
        pause: [{ run: systemctl stop datax, on: ck1 }]
        resume: [{ run: systemctl start datax, on: ck1 }]
        check: [{ run: systemctl is-active datax, on: ck1 }] # examples/clickhouse/ also has Flink's jobs, and waits for their inserts

  pulumi-zookeeper:verify:
    clickhouse: # your own business checks; examples/clickhouse/index.ts has the procedure's
      - { run: clickhouse-client --query 'SELECT count() FROM warehouse.orders', on: ck1, expect: "^[1-9]" }

  pulumi-zookeeper:monitoring:
    host: { prometheus: { connection: { host: 192.0.2.41 } } }

  pulumi-zookeeper:onCall:
    - { name: On-call SRE, contact: sre@example.com }

  pulumi-zookeeper:options:
    strategy: snapshot # copies the snapshot and the logs instead of replicating live
