"""A fake of a ClickHouse 25.8 replica with one table, light enough for hundreds to run on one machine.

usage: fake-clickhouse.py NAME SHARD PORT CONFIG DATA_DIR

It has a real ZooKeeper session, which it never resumes, and it loads a changed CONFIG within two seconds. It answers only the
statements of a migration, and far faster than a real server. test/e2e/clickhouse/clickhouse-configurations.test.ts compares
its answers with those of a real server.
"""

import os
import random
import re
import socket
import socketserver
import struct
import sys
import threading
import time

CONFIG_RELOAD_INTERVAL_SECONDS = 2
RECONNECT_INTERVAL_SECONDS = 0.3
SESSION_TIMEOUT_MS = 30000
OPERATION_TIMEOUT_SECONDS = 10
REPLICAS_PER_SHARD = 2

# From ZooKeeper's ZooDefs.java and KeeperException.java.
CREATE, DELETE, GET_DATA, SET_DATA, GET_CHILDREN, PING, CLOSE_SESSION = 1, 2, 4, 5, 8, 11, -11
PERSISTENT, EPHEMERAL = 0, 1
ANY_VERSION = -1
ALL_PERMISSIONS = 31

SETTINGS = {
    "insert_keeper_max_retries": 20,
    "insert_keeper_retry_initial_backoff_ms": 100,
    "insert_keeper_retry_max_backoff_ms": 10000,
    "wait_for_async_insert_timeout": 120,
}


class QueryError(Exception):
    pass


def encode_int(value):
    return struct.pack(">i", value)


def encode_text(text):
    return encode_int(len(text)) + text.encode()


def decode_int(data):
    return struct.unpack(">i", data[:4])[0]


class Session:
    """A ZooKeeper session with one request at a time. Every method raises OSError once the connection is lost."""

    def __init__(self, node):
        self.node = node
        self.connection = socket.create_connection(node, OPERATION_TIMEOUT_SECONDS)
        self.stream = self.connection.makefile("rb")
        response = self.exchange(struct.pack(">iqiqi16s", 0, 0, SESSION_TIMEOUT_MS, 0, 16, b""))
        self.id = struct.unpack(">q", response[8:16])[0]

    def exchange(self, packet):
        self.connection.sendall(encode_int(len(packet)) + packet)
        return self.receive(decode_int(self.receive(4)))

    def receive(self, length):
        data = self.stream.read(length)
        if len(data) < length:
            raise ConnectionError("the server has closed the connection")
        return data

    def request(self, operation, body=b""):
        """Returns the body of the response, which is empty after an error such as a missing znode."""
        return self.exchange(encode_int(1) + encode_int(operation) + body)[16:]

    def create(self, path, mode=PERSISTENT):
        open_acl = encode_int(1) + encode_int(ALL_PERMISSIONS) + encode_text("world") + encode_text("anyone")
        self.request(CREATE, encode_text(path) + encode_text("") + open_acl + encode_int(mode))

    def create_with_parents(self, path):
        names = path.split("/")
        for depth in range(2, len(names) + 1):
            self.create("/".join(names[:depth]))

    def delete(self, path):
        self.request(DELETE, encode_text(path) + encode_int(ANY_VERSION))

    def write(self, path, text):
        self.request(SET_DATA, encode_text(path) + encode_text(text) + encode_int(ANY_VERSION))

    def read(self, path):
        body = self.request(GET_DATA, encode_text(path) + b"\0")
        return body[4 : 4 + decode_int(body)].decode() if body else ""

    def count_children(self, path):
        return decode_int(self.request(GET_CHILDREN, encode_text(path) + b"\0"))


class Replica:
    def __init__(self, name, shard, config_file, data_dir):
        self.name = name
        self.table_path = "/clickhouse/tables/" + shard + "/fleet"
        self.config_file = config_file
        self.data_dir = data_dir
        self.lock = threading.Lock()
        self.config = None
        self.nodes = []
        self.session = None
        self.started_at = time.monotonic()
        # The ZooKeeper path of each canary table, by name. That znode holds the number of rows.
        self.canaries = {}

    def keep_connected(self):
        while True:
            with self.lock:
                try:
                    self.load_config()
                    self.require_session().request(PING)
                except OSError:
                    self.session = None
            time.sleep(CONFIG_RELOAD_INTERVAL_SECONDS if self.session else RECONNECT_INTERVAL_SECONDS)

    def load_config(self):
        with open(self.config_file) as file:
            config = file.read()
        if config == self.config:
            return
        self.config = config
        merged_dir = os.path.join(self.data_dir, "preprocessed_configs")
        os.makedirs(merged_dir, exist_ok=True)
        with open(os.path.join(merged_dir, "config.xml"), "w") as file:
            file.write(
                f"<!-- Files used to generate this file:\n       {self.config_file}      -->\n{config}"
            )
        nodes = [(host, int(port)) for host, port in re.findall(r"<host>(.*?)</host>\s*<port>(\d+)<", config)]
        if nodes == self.nodes:
            return
        self.nodes = nodes
        abandoned, self.session = self.session, None
        if abandoned:
            abandoned.request(CLOSE_SESSION)
        self.require_session()

    def require_session(self):
        if not self.session:
            session = Session(random.choice(self.nodes))
            session.create_with_parents(self.table_path + "/active")
            session.delete(self.table_path + "/active/" + self.name)
            session.create(self.table_path + "/active/" + self.name, EPHEMERAL)
            self.session = session
        return self.session

    def execute(self, sql):
        """Returns the rows of the answer."""
        with self.lock:
            try:
                return self.select(sql) if sql.startswith(("SELECT", "EXISTS")) else self.change(sql)
            except OSError as error:
                self.session = None
                raise QueryError(f"Code: 999. Coordination::Exception: {error}") from error

    def select(self, sql):
        constants = {"SELECT 1": 1, "SELECT version()": "25.8.2.1"}
        if sql in constants:
            return [[constants[sql]]]
        if sql == "SELECT uptime()":
            return [[int(time.monotonic() - self.started_at)]]
        if sql.startswith("EXISTS TABLE"):
            return [[int(sql.split(".")[-1] in self.canaries)]]
        counted = re.match(r"SELECT count\(\) FROM default\.(\w+)", sql)
        if counted:
            return [[self.require_session().read(self.canaries[counted.group(1)]) or 0]]
        system = re.match(r"SELECT (?:DISTINCT )?(.*?) FROM system\.(\w+)", sql)
        if not system:
            raise QueryError("Code: 48. The fake ClickHouse does not know this statement")
        # Nobody has sent a statement or defined a profile.
        if re.search(r"FROM system\.(query_log|settings_profile_elements)", sql):
            return []
        columns, table = system.groups()
        return [[row[column] for column in columns.split(", ")] for row in self.read_system_table(table, sql)]

    def read_system_table(self, table, sql):
        if table == "replicas":
            return self.list_replicas(sql)
        if table == "zookeeper_connection":
            session = self.require_session()
            return [
                {"name": "default", "host": session.node[0], "port": session.node[1], "client_id": session.id}
            ]
        tables = {
            "disks": [{"path": self.data_dir}],
            "databases": [{"engine": "Atomic"}],
            "tables": [{"database": "default", "name": name} for name in self.canaries],
            "settings": [{"name": name, "value": value} for name, value in SETTINGS.items()],
            "clusters": [],
        }
        if table not in tables:
            raise QueryError("Code: 48. The fake ClickHouse does not have system." + table)
        return tables[table]

    def list_replicas(self, sql):
        canary = re.search(r"table = '(\w+)'", sql)
        if canary:
            return [{"is_leader": 1, "zookeeper_path": self.canaries[canary.group(1)]}]
        asks_zookeeper = self.session and "active_replicas" in sql
        row = {
            "database": "default",
            "table": "fleet",
            "is_readonly": int(not self.session),
            "is_session_expired": int(not self.session),
            "active_replicas": self.session.count_children(self.table_path + "/active")
            if asks_zookeeper
            else 0,
            "total_replicas": REPLICAS_PER_SHARD if asks_zookeeper else 0,
            "zookeeper_path": self.table_path,
            "replica_name": self.name,
        }
        return [row]

    def change(self, sql):
        if sql == "SYSTEM RELOAD CONFIG":
            self.load_config()
            return []
        statement = re.match(r"(CREATE|DROP|INSERT|ALTER) .*?default\.(\w+)", sql)
        if not statement:
            raise QueryError("Code: 48. The fake ClickHouse does not know this statement")
        verb, table = statement.groups()
        session = self.require_session()
        if verb == "CREATE":
            self.canaries[table] = re.search(r"ReplicatedMergeTree\('(.*?)'", sql).group(1)
            session.create_with_parents(self.canaries[table])
        elif verb == "DROP":
            session.delete(self.canaries.pop(table))
        elif verb == "INSERT":
            session.write(self.canaries[table], "2")
        elif "DROP PARTITION" in sql:
            session.write(self.canaries[table], "1")
        return []


class QueryHandler(socketserver.StreamRequestHandler):
    """Answers the POSTs of one connection. The module http.server would double the time that a replica takes to start."""

    def handle(self):
        while self.answer_request():
            pass

    def answer_request(self):
        headers = b"".join(iter(lambda: self.rfile.readline().rstrip(b"\r\n"), b""))
        length = re.search(rb"(?i)content-length: (\d+)", headers)
        if not length:
            return False
        keeps_alive = b"connection: keep-alive" in headers.lower()
        connection = "Keep-Alive" if keeps_alive else "close"
        try:
            rows = self.server.replica.execute(self.rfile.read(int(length.group(1))).decode())
            status, body = "200 OK", "".join("\t".join(map(str, row)) + "\n" for row in rows)
        except QueryError as error:
            status, body = "500 Internal Server Error", str(error) + "\n"
        head = f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\nConnection: {connection}\r\n\r\n"
        self.wfile.write((head + body).encode())
        return keeps_alive


class QueryServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 64


def main():
    name, shard, port, config_file, data_dir = sys.argv[1:]
    server = QueryServer(("", int(port)), QueryHandler)
    server.replica = Replica(name, shard, config_file, data_dir)
    threading.Thread(target=server.replica.keep_connected, daemon=True).start()
    server.serve_forever()


main()
