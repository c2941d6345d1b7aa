# A TCP proxy for Python 2.7 and 3, which accepts the connections that a TPROXY rule diverts to it. See index.ts.
#
# - `serve ADDRESS MARK PAIRS...` prints `PID IPV4_PORT [IPV6_PORT]` once it listens, and continues in the background.
#   SIGUSR1 makes it close all connections.
# - `clients` prints what the proxy in the working directory knows of its clients; see Proxy.describe_clients.
# - `dial ADDRESS PORT` connects as the proxy would, and prints the error if that fails.
import errno
import os
import pwd
import re
import select
import signal
import socket
import struct
import sys
import time
from select import EPOLLIN, EPOLLOUT

# Older versions of Python lack these constants.
SO_MARK, IP_TRANSPARENT, IPV6_TRANSPARENT = 36, 19, 75

LISTEN_ADDRESS = "127.80.90.76"
CONTROL_SOCKET = "control"
HEARTBEAT_FILE = "heartbeat"
LIMITS_FILE = "limits"
READ_BYTES = 65536
HISTORY_SECONDS = 7 * 86400
MAX_HISTORY_ADDRESSES = 65536
# During a commit, two hosts may forward to each other for a moment. This limit ends the resulting chain of connections.
MAX_UNANSWERED_FROM_DESTINATION = 512
# In heartbeats, which are a second apart, since the first connection that the server has not answered.
BEATS_UNTIL_PROBE, BEATS_UNTIL_UNREACHABLE = 2, 3
# A refusal holds no client up, and a server that refuses may open at any moment.
ANSWERS_TO_PROBE = (0, errno.EISCONN, errno.ECONNREFUSED, errno.ECONNRESET, errno.EPIPE)
WOULD_BLOCK = (errno.EAGAIN, errno.EINTR)
# A request begins with a zero byte, or with 22 in TLS, and a four-letter word does not.
FIRST_BYTES_OF_REQUEST = (b"\x00", b"\x16")


# One of the two sockets of a proxied connection. `unsent` is the data that waits to be written to it.
class End(object):
    __slots__ = (
        "client",
        "events",
        "has_ended",
        "has_requests",
        "last_read",
        "peer",
        "server",
        "socket",
        "unsent",
    )

    def __init__(self, connection, client=None, server=None):
        self.socket, self.client, self.server = connection, client, server
        self.unsent, self.has_ended, self.events = b"", False, 0
        self.last_read, self.has_requests = None, False
        connection.setblocking(False)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


# One port of the destination. While it is unreachable, clients are reset, so that they try their next address at once.
# A single slow connection proves nothing, because a server's listen queue overflows when thousands of clients reconnect.
class Server(object):
    def __init__(self, address, port):
        self.endpoint = (address, port)
        self.is_awaited, self.silent_beats, self.probe = False, 0, None

    def record_answer(self):
        if self.probe:
            self.probe.close()
        self.is_awaited, self.silent_beats, self.probe = False, 0, None

    def is_unreachable(self):
        if self.probe and self.probe.connect_ex(self.endpoint) in ANSWERS_TO_PROBE:
            self.record_answer()
        return self.silent_beats >= BEATS_UNTIL_UNREACHABLE

    # Each probe is a new socket, because the kernel would retransmit at growing intervals.
    def renew_probe(self):
        if self.probe:
            self.probe.close()
        try:
            self.probe = create_upstream_socket(self.endpoint[0])
        except EnvironmentError:
            return self.record_answer()  # Without a probe, only clients can find out.
        self.probe.setblocking(False)
        self.probe.connect_ex(self.endpoint)


class Proxy(object):
    def __init__(self, address, ports, listeners, files):
        self.address = address
        self.servers = {dialled: Server(address, port) for dialled, port in ports.items()}
        self.control, self.heartbeat, self.limits_file = files
        self.listeners = {listener.fileno(): listener for listener in listeners}
        self.ends, self.history, self.unanswered = {}, {}, set()
        self.limits, self.counts = (0, 0), {}
        self.now, self.last_beat = time.time(), None
        self.spare_descriptor, self.must_close_all = os.dup(0), False
        signal.signal(signal.SIGUSR1, lambda *_: setattr(self, "must_close_all", True))
        self.poller = select.epoll()
        for listener in listeners + [self.control]:
            listener.setblocking(False)
            self.poller.register(listener.fileno(), EPOLLIN)

    def run(self):
        while True:
            if self.must_close_all:
                self.must_close_all = False
                for end in [end for end in self.ends.values() if end.client]:
                    self.close(end, reset)
            try:
                # Waking up at the next heartbeat gives each probe a whole second.
                ready = self.poller.poll(1.01 - time.time() % 1)
            except EnvironmentError as error:
                if error.errno != errno.EINTR:
                    raise
                continue
            self.now = time.time()
            if int(self.now) != self.last_beat:
                self.last_beat = int(self.now)
                write_heartbeat(self.heartbeat, self.last_beat)
                self.limits = read_limits(self.limits_file) or self.limits
                for server in self.servers.values():
                    self.check_server(server)
            self.handle_events(ready)

    def check_server(self, server):
        if server.is_awaited:
            server.silent_beats += 1
        if server.is_unreachable():
            for end in [end for end in self.ends.values() if end.server is server and end.last_read is None]:
                self.close(end, reset)
        if server.silent_beats >= BEATS_UNTIL_PROBE:
            server.renew_probe()

    # Accepting comes last, because a new socket may reuse a descriptor that has an event in this batch.
    def handle_events(self, ready):
        accepting = []
        for descriptor, events in ready:
            end = self.ends.get(descriptor)
            if end:
                self.transfer(end, events)
            else:
                accepting.append(descriptor)
        for descriptor in accepting:
            if descriptor in self.listeners:
                self.accept_clients(self.listeners[descriptor])
            elif descriptor == self.control.fileno():
                self.answer_query()

    # Accepts a batch, so that the established connections are served while thousands of clients reconnect.
    def accept_clients(self, listener):
        for _ in range(64):
            accepted = self.accept(listener)
            if not accepted:
                return
            self.connect(*accepted)

    def accept(self, listener):
        try:
            return listener.accept()
        except EnvironmentError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self.reject(listener)

    # Without a free descriptor, a connection would stay in the queue and keep the listener readable.
    def reject(self, listener):
        os.close(self.spare_descriptor)
        try:
            reset(listener.accept()[0])
        except EnvironmentError:
            pass
        self.spare_descriptor = os.dup(0)

    def connect(self, connection, client):
        upstream = None
        is_from_destination = client[0] == self.address
        try:
            # A diverted connection keeps the port that was dialled. Any other has bypassed the host's rules for it.
            server = self.servers.get(connection.getsockname()[1])
            is_looping = is_from_destination and len(self.unanswered) >= MAX_UNANSWERED_FROM_DESTINATION
            # The destination's address has moved to this host, so the connection would come straight back.
            if connection.getsockname()[0] == self.address:
                return reset(connection)
            if not server or is_looping or not self.admits(client[0]) or server.is_unreachable():
                return reset(connection)
            server.is_awaited = True
            upstream = create_upstream_socket(self.address)
            near, far = End(connection, client), End(upstream, server=server)
            if upstream.connect_ex(server.endpoint) not in (0, errno.EINPROGRESS):
                raise socket.error()
        except EnvironmentError:
            if upstream:
                upstream.close()
            return reset(connection)
        near.peer, far.peer = far, near
        self.counts[client[0]] = self.counts.get(client[0], 0) + 1
        if is_from_destination:
            self.unanswered.add(far)
        for end in near, far:
            self.ends[end.socket.fileno()] = end
            self.watch(end)

    # limits.ts explains the rule. Every connection has two ends.
    def admits(self, address):
        count, (per_address, total) = self.counts.get(address, 0), self.limits
        return (not per_address or count < per_address) and (not total or count < total - len(self.ends) // 2)

    def transfer(self, end, events):
        try:
            if end.unsent:
                self.write(end)
                self.watch(end)
                self.watch(end.peer)
            # This runs for every request, and usually neither end has to be watched differently afterwards.
            if not end.events & EPOLLIN or events == EPOLLOUT or self.relay(end):
                return
        except EnvironmentError:
            return self.close(end, reset)
        # ZooKeeper never closes only one direction, and waiting for the client would let it use up the descriptors.
        if end.has_ended and not end.client:
            return self.close(end, lambda connection: connection.close())
        self.watch(end)
        self.watch(end.peer)

    # Passes on what `end` has received. Returns False if some of it has to wait, or if that direction has ended.
    def relay(self, end):
        peer, data = end.peer, b""
        try:
            data = end.socket.recv(READ_BYTES)
            if not data:
                # Only one direction ends, because `echo srvr | nc` still waits for its answer.
                end.has_ended = True
                peer.socket.shutdown(socket.SHUT_WR)
                return False
            if end.last_read is None:
                end.has_requests = bool(end.client) and data[:1] in FIRST_BYTES_OF_REQUEST
                self.unanswered.discard(end)
                if end.server:
                    end.server.record_answer()
            end.last_read = self.now
            data = data[peer.socket.send(data) :]
        except EnvironmentError as error:
            if error.errno not in WOULD_BLOCK:
                raise
        peer.unsent = data
        return not data

    def write(self, end):
        try:
            end.unsent = end.unsent[end.socket.send(end.unsent) :]
        except EnvironmentError as error:
            if error.errno not in WOULD_BLOCK:
                raise

    # A socket is not read while its peer has unsent data, which limits the memory that a slow reader can occupy.
    def watch(self, end):
        events = (0 if end.has_ended or end.peer.unsent else EPOLLIN) | (EPOLLOUT if end.unsent else 0)
        if events == end.events:
            return
        if not events:
            self.poller.unregister(end.socket.fileno())
        elif end.events:
            self.poller.modify(end.socket.fileno(), events)
        else:
            self.poller.register(end.socket.fileno(), events)
        end.events = events

    def close(self, first, close_socket):
        address = (first.client or first.peer.client)[0]
        self.counts[address] -= 1
        if not self.counts[address]:
            del self.counts[address]
        for end in first, first.peer:
            self.remember(end)
            self.unanswered.discard(end)
            del self.ends[end.socket.fileno()]
            close_socket(end.socket)

    def remember(self, end):
        if end.has_requests and (end.client[0] in self.history or len(self.history) < MAX_HISTORY_ADDRESSES):
            self.history[end.client[0]] = max(end.last_read, self.history.get(end.client[0], 0))

    def answer_query(self):
        accepted = self.accept(self.control)
        if not accepted:
            return
        try:
            accepted[0].settimeout(1)
            accepted[0].sendall("".join(self.describe_clients()).encode())
        except EnvironmentError:
            pass
        accepted[0].close()

    # Yields these lines. SECONDS is the time since the last request, or `-` for a connection that has sent none.
    # - `connection=SECONDS CLIENT_ADDRESS PORT DIALLED_ADDRESS PORT UPSTREAM_ADDRESS PORT` for each open connection.
    # - `address=SECONDS ADDRESS` for each address that has sent a request in the last week.
    def describe_clients(self):
        for end in self.ends.values():
            if end.client:
                self.remember(end)
                seconds = "%.1f" % (self.now - end.last_read) if end.has_requests else "-"
                sockets = end.client[:2] + end.socket.getsockname()[:2] + end.peer.socket.getsockname()[:2]
                yield "connection=%s %s %d %s %d %s %d\n" % ((seconds,) + sockets)
        for address, last_read in list(self.history.items()):
            if self.now - last_read > HISTORY_SECONDS:
                del self.history[address]
            else:
                yield "address=%.1f %s\n" % (self.now - last_read, address)
        yield "complete=yes\n"


# The keeper replaces a proxy whose heartbeat stands still. It is written in place, which works on a full file system.
def write_heartbeat(descriptor, second):
    os.lseek(descriptor, 0, os.SEEK_SET)
    os.write(descriptor, ("%020d\n" % second).encode())


def read_limits(descriptor):
    os.lseek(descriptor, 0, os.SEEK_SET)
    match = re.match(b"([0-9]+) ([0-9]+)\n", os.read(descriptor, 64))
    return match and tuple(map(int, match.groups()))


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def create_upstream_socket(address):
    upstream = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    # Gives up on a dead host after about 7 s instead of two minutes.
    upstream.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, 2)
    return upstream


# The kernel chooses the port, so it cannot conflict with another service. Accepted sockets inherit the mark.
def listen_transparently(family, address, option, mark):
    listener = socket.socket(family)
    listener.setsockopt(option[0], option[1], 1)
    # Accepted sockets have the server's port. Without this option, they would keep the server from starting in a rollback.
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.setsockopt(socket.SOL_SOCKET, SO_MARK, mark)
    listener.bind((address, 0))
    listener.listen(4096)
    return listener


def has_ipv6():
    if not os.path.exists("/proc/net/if_inet6"):
        return False
    with open("/proc/net/if_inet6") as addresses:
        return bool(addresses.read())


def drop_privileges():
    try:
        user, group = pwd.getpwnam("nobody")[2:4]
    except KeyError:
        user = group = 65534
    # A user namespace may map no user but root.
    with open("/proc/self/uid_map" if os.path.exists("/proc/self/uid_map") else os.devnull) as mapping:
        if mapping.read().split()[2:] == ["1"]:
            return
    os.setgroups([])
    os.setgid(group)
    os.setuid(user)


def serve(address, mark, *pairs):
    mark = int(mark, 0)
    ipv4_option, ipv6_option = (socket.IPPROTO_IP, IP_TRANSPARENT), (socket.IPPROTO_IPV6, IPV6_TRANSPARENT)
    listeners = [listen_transparently(socket.AF_INET, LISTEN_ADDRESS, ipv4_option, mark)]
    if has_ipv6():
        listeners.append(listen_transparently(socket.AF_INET6, "::1", ipv6_option, mark))
    control = socket.socket(socket.AF_UNIX)
    control.bind(CONTROL_SOCKET)
    control.listen(16)
    heartbeat = os.open(HEARTBEAT_FILE, os.O_WRONLY | os.O_CREAT, 0o600)
    write_heartbeat(heartbeat, 0)
    limits_file = os.open(LIMITS_FILE, os.O_RDONLY | os.O_CREAT, 0o600)
    os.chdir("/")
    drop_privileges()
    child = os.fork()
    if child:
        numbers = [child] + [listener.getsockname()[1] for listener in listeners]
        print(" ".join(map(str, numbers)))
        return
    os.setsid()
    for descriptor in 0, 1, 2:
        null = os.open(os.devnull, os.O_RDWR)
        os.dup2(null, descriptor)
        os.close(null)
    ports = dict(map(int, pair.split(":")) for pair in pairs)
    Proxy(address, ports, listeners, (control, heartbeat, limits_file)).run()


def print_clients():
    control = socket.socket(socket.AF_UNIX)
    control.settimeout(5)
    control.connect(CONTROL_SOCKET)
    text = b"".join(iter(lambda: control.recv(READ_BYTES), b"")).decode()
    if not text.endswith("complete=yes\n"):
        sys.exit("the proxy's list of clients is incomplete")
    sys.stdout.write(text)


def dial(address, port):
    drop_privileges()
    failure = create_upstream_socket(address).connect_ex((address, int(port)))
    if failure:
        print(os.strerror(failure))


try:
    {"serve": serve, "clients": print_clients, "dial": dial}[sys.argv[1]](*sys.argv[2:])
except EnvironmentError as failure:
    sys.exit("the proxy: %s" % failure)
