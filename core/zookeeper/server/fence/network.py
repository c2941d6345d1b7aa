"""Changes the firewall and resets connections without starting a program, which takes most of a script's time.

The agent uses these functions while clients wait for a cutover. They cover only the usual case, and each returns
whether it has worked. If it has not, the caller runs the script in host/firewall/ that covers every case,
including iptables.
"""

import errno
import os
import socket
import struct

import files
import system

try:
    import ctypes
except ImportError:
    ctypes = None

# From linux/netlink.h, linux/sock_diag.h and linux/inet_diag.h.
NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
SOCK_DESTROY = 21
INET_DIAG_MARK = 15
NLMSG_ERROR = 2
NLMSG_DONE = 3
NLM_F_REQUEST = 0x1
NLM_F_ACK = 0x4
NLM_F_DUMP = 0x300
# struct nlmsghdr: length, type, flags, sequence number, port id.
HEADER = struct.Struct("=IHHII")
# struct nlattr: length, type.
ATTRIBUTE = struct.Struct("=HH")
# struct inet_diag_req_v2: family, protocol, states, socket id. A socket id begins with the local port.
DIAG_REQUEST = struct.Struct("=BBxxI48s")
# struct inet_diag_msg, which attributes follow, and the place of the socket id in it.
DIAG_MESSAGE_BYTES = 72
SOCKET_ID_START, SOCKET_ID_END = 4, 52
# ESTABLISHED, SYN_RECV, FIN_WAIT1 and CLOSE_WAIT: the states in which a client may be waiting.
CONNECTED_STATES = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 8


class Nftables(object):
    """Uses libnftables where it loads, and otherwise an `nft` that was started in advance."""

    def __init__(self):
        # The scripts use nftables only if the program exists, and the library exits if the kernel lacks it.
        self.is_usable = system.succeeds(["nft", "list", "tables"])
        self.run_in_library = load_libnftables() if self.is_usable else None

    def prepare(self):
        """Returns a function that runs commands once, as one transaction."""
        if not self.is_usable:
            return lambda _commands: False
        return self.run_in_library or start_in_advance(["nft", "-f", "-"])


def load_libnftables():
    """Returns a function that runs nft commands in this process, or None if the library does not work."""
    if ctypes is None:
        return None
    try:
        library = ctypes.CDLL("libnftables.so.1")
    except OSError:
        return None
    library.nft_ctx_new.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.nft_ctx_new(0))

    def run(commands):
        return library.nft_run_cmd_from_buffer(context, system.to_bytes(commands + "\n")) == 0

    return run if context and run("list tables") else None


def start_in_advance(argv):
    """Returns a function that gives the program its whole input, and returns whether it has succeeded."""
    try:
        program = system.start(argv)
    except OSError:
        return lambda _commands: False

    def run(commands):
        program.communicate(system.to_bytes(commands + "\n"))
        return program.returncode == 0

    return run


class Forwarding(object):
    """Switches on and off the forwarding of a client port, through a local proxy, to the other ensemble.

    prepare-forwarding.sh has prepared the rules. Of the state files, `destination` exists once the forwarding
    is prepared, `on` while it is switched on, and `stopped` after it has been stopped.
    """

    def __init__(self, nftables, port, state_folder):
        self.run_nft = nftables.prepare()
        self.state_dir = "%s/forward-%d/" % (state_folder, port)
        self.run_dir = "/run/pulumi-zookeeper/forward-%d/" % port
        self.table = "inet pulumi_zookeeper_forward_%d" % port

    def begin(self):
        """Diverts new connections to the proxy."""
        if not self.uses_nftables():
            return False
        with system.lock(self.run_dir + "lock"):
            if not self.has("destination") or self.has("on") or self.has("stopped"):
                return False
            # The keeper, a process that watches the forwarding, flushes this file and repairs damaged rules.
            with system.open_file(self.state_dir + "on", os.O_WRONLY | os.O_CREAT, 0o644):
                jumps = "add rule {0} prerouting jump to_proxy; add rule {0} earliest jump from_bridges"
                return self.run_nft(jumps.format(self.table))

    def stop_diverting(self):
        """Stops diverting new connections to the proxy.

        The established ones stay, so that no client reconnects before a server can accept it.
        """
        if not os.path.exists(self.state_dir):
            return True
        if not self.uses_nftables():
            return False
        with system.lock(self.run_dir + "lock"):
            if self.has("on"):
                os.remove(self.state_dir + "on")
                files.flush(self.state_dir)
            return self.run_nft("flush chain {0} prerouting; flush chain {0} earliest".format(self.table))

    def uses_nftables(self):
        return system.read_text(self.run_dir + "tool", default="").strip() == "nft"

    def has(self, name):
        return os.path.exists(self.state_dir + name)


def reset_connections(ports, spared_mark):
    """Resets the connections of these local ports as `ss -K` does, except those with the proxy's mark.

    Returns False where that is not possible: before Linux 4.9, without CONFIG_INET_DIAG_DESTROY, or for a
    login without CAP_NET_ADMIN.
    """
    try:
        netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG)
    except EnvironmentError:
        return False
    try:
        for family in (socket.AF_INET, socket.AF_INET6):
            for port in ports:
                for socket_id, mark in list_connections(netlink, family, port):
                    if mark is None:
                        return False
                    if mark != spared_mark:
                        destroy_connection(netlink, family, socket_id)
    except EnvironmentError:
        return False
    finally:
        netlink.close()
    return True


def list_connections(netlink, family, port):
    """Returns the socket id and the firewall mark of each connection. The mark is None if the kernel omits it."""
    request = DIAG_REQUEST.pack(family, socket.IPPROTO_TCP, CONNECTED_STATES, struct.pack("!H", port))
    messages = query_netlink(netlink, SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, request)
    # The kernel has filtered by port, but a mistake there would reset the connections of other services.
    return [
        (message[SOCKET_ID_START:SOCKET_ID_END], find_mark(message[DIAG_MESSAGE_BYTES:]))
        for message in messages
        if struct.unpack_from("!H", message, SOCKET_ID_START) == (port,)
    ]


def find_mark(attributes):
    while attributes:
        length, kind = ATTRIBUTE.unpack_from(attributes)
        if kind == INET_DIAG_MARK:
            return struct.unpack_from("=I", attributes, ATTRIBUTE.size)[0]
        attributes = attributes[align(length) :]
    return None


def destroy_connection(netlink, family, socket_id):
    request = DIAG_REQUEST.pack(family, socket.IPPROTO_TCP, CONNECTED_STATES, socket_id)
    try:
        query_netlink(netlink, SOCK_DESTROY, NLM_F_ACK, request)
    except OSError as error:
        # The client may have closed the connection since it was listed.
        if error.errno not in (errno.ENOENT, errno.ESTALE):
            raise


def query_netlink(netlink, kind, flags, request):
    """Returns the payloads of the answer. Raises OSError if the kernel reports an error."""
    netlink.send(HEADER.pack(HEADER.size + len(request), kind, NLM_F_REQUEST | flags, 0, 0) + request)
    payloads = []
    while True:
        data = netlink.recv(65536)
        while data:
            length, answer_kind = HEADER.unpack_from(data)[:2]
            payload, data = data[HEADER.size : length], data[align(length) :]
            if answer_kind in (NLMSG_ERROR, NLMSG_DONE):
                code = -struct.unpack_from("=i", payload)[0]
                if code > 0:
                    raise OSError(code, os.strerror(code))
                return payloads
            payloads.append(payload)


def align(length):
    """Netlink pads messages and attributes to a multiple of four bytes."""
    return (length + 3) & ~3
