"""Resets the TCP connections of a frozen server's clients, so that they reconnect at once when a cutover commits.

This does what `ss -K` does, without the time that starting a program takes. It speaks the kernel's sock_diag protocol
over a netlink socket: one request lists the connections of a port, and one request for each connection destroys it.

A socket's mark is the number by which firewall rules recognize its packets. The proxy that forwards the client port to
the new ensemble sets a mark of its own, and its connections must survive.
"""

import errno
import os
import socket
import struct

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


def reset(ports, spared_mark):
    """Resets the connections of these local ports, except those with the spared mark. Returns whether that has worked.

    It does not work before Linux 4.9, without CONFIG_INET_DIAG_DESTROY, or for a login without CAP_NET_ADMIN.
    """
    try:
        netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG)
    except EnvironmentError:
        return False
    try:
        for family in (socket.AF_INET, socket.AF_INET6):
            for port in ports:
                if not reset_port(netlink, family, port, spared_mark):
                    return False
    except EnvironmentError:
        return False
    finally:
        netlink.close()
    return True


def reset_port(netlink, family, port, spared_mark):
    """Returns False if the kernel does not report marks, because the connections to spare cannot be recognized then."""
    for socket_id, mark in list_connections(netlink, family, port):
        if mark is None:
            return False
        if mark != spared_mark:
            destroy_connection(netlink, family, socket_id)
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
