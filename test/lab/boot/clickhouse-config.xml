<!-- config.xml of a modern ClickHouse in the lab. test/lab/clickhouse-config.ts adds what depends on the host. -->
<clickhouse>
    <logger>
        <level>information</level>
        <log>/var/log/clickhouse-server/clickhouse-server.log</log>
        <errorlog>/var/log/clickhouse-server/clickhouse-server.err.log</errorlog>
    </logger>
    <path>/var/lib/clickhouse/</path>
    <http_port>8123</http_port>
    <tcp_port>9000</tcp_port>
    <interserver_http_port>9009</interserver_http_port>
    <query_log>
        <database>system</database>
        <table>query_log</table>
    </query_log>

    <!-- What else lives in ZooKeeper: the queue of ON CLUSTER, KeeperMap tables, and users made by SQL. -->
    <distributed_ddl>
        <path>/clickhouse/task_queue/ddl</path>
    </distributed_ddl>
    <keeper_map_path_prefix>/clickhouse/maps</keeper_map_path_prefix>
    <user_directories>
        <users_xml>
            <path>users.xml</path>
        </users_xml>
        <replicated>
            <zookeeper_path>/clickhouse/access</zookeeper_path>
        </replicated>
    </user_directories>

    <!-- As in the official build. With the one thread of chdb's, a new table waits behind the parts of all others. -->
    <background_fetches_pool_size>16</background_fetches_pool_size>

    <!-- A dozen servers share two cores. Timeouts, retries and the reloading of files keep their defaults. -->
    <mlock_executable>false</mlock_executable>
    <skip_binary_checksum_checks>true</skip_binary_checksum_checks>
    <mark_cache_size>67108864</mark_cache_size>
    <background_schedule_pool_size>32</background_schedule_pool_size>
    <asynchronous_metrics_update_period_s>60</asynchronous_metrics_update_period_s>
    <memory_worker_period_ms>1000</memory_worker_period_ms>
    <send_crash_reports>
        <enabled>false</enabled>
    </send_crash_reports>
</clickhouse>
