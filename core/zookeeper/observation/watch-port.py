# Listens on the client ports of a stopped server, and reports who tries to open a session there. Every connection is closed
# unanswered, as by a server without a quorum. For Python 2.7 and 3.
#
# Arguments: SECONDS IGNORED_ADDRESS PORT...
# Output: `request=SECOND ADDRESS`, at most once a second for each address, where SECOND counts from the start.
import os
import select
import socket
import sys
import time

# A four-letter word of a monitoring system begins with a letter instead.
FIRST_BYTES_OF_REQUEST = (b"\x00", b"\x16")
# `select` cannot watch more than 1024 descriptors.
MAX_SILENT_CONNECTIONS = 512
STDOUT = 1


# Uses both IPv6 and IPv4 if the kernel has them, as Java does.
def listen(port):
    try:
        listener = socket.socket(socket.AF_INET6)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    except socket.error:
        listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind(("", port))
    except socket.error as error:
        sys.exit("cannot listen on port %d: %s" % (port, error))
    listener.listen(128)
    listener.setblocking(False)
    return listener


def to_plain_address(endpoint):
    address = endpoint[0].split("%")[0]
    return address[len("::ffff:") :] if address.startswith("::ffff:") else address


# Adds the connection and its client's address to `waiting`, unless it has ended already or is one of our own.
def accept(listener, waiting, ignored_address):
    try:
        connection, peer = listener.accept()
    except socket.error:
        return
    if to_plain_address(connection.getsockname()) == ignored_address:
        connection.close()
        return
    waiting.append((connection, to_plain_address(peer)))
    if len(waiting) > MAX_SILENT_CONNECTIONS:
        waiting.pop(0)[0].close()


def has_sent_request(connection):
    try:
        return connection.recv(1) in FIRST_BYTES_OF_REQUEST
    except socket.error:
        return False


def main(seconds, ignored_address, *ports):
    listeners = [listen(int(port)) for port in ports]
    waiting = []
    for second in range(int(seconds)):
        addresses = set()
        started = time.time()
        # The lower bound ends the second if the clock is set back.
        while 0 <= time.time() - started < 1:
            ready = select.select(listeners + [connection for connection, _ in waiting], [], [], 0.1)[0]
            for connection, address in [entry for entry in waiting if entry[0] in ready]:
                waiting.remove((connection, address))
                if has_sent_request(connection):
                    addresses.add(address)
                connection.close()
            for listener in listeners:
                if listener in ready:
                    accept(listener, waiting, ignored_address)
        # The empty line fails once the operator's process is gone, which frees the ports for the server.
        lines = "".join("request=%d %s\n" % (second, address) for address in sorted(addresses))
        os.write(STDOUT, (lines + "\n").encode())


main(*sys.argv[1:])
