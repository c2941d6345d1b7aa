# Listens on the ports in the arguments, and prints `listening PORT...` for those that were free. It closes each
# connection at once, and ends with its input, or when the heartbeats on it stop. For Python 2.7 and 3.
import os
import select
import socket
import sys
import time

HEARTBEAT_TIMEOUT_SECONDS = 30
STDIN, STDOUT = 0, 1


# Uses both IPv6 and IPv4 if the kernel has them, as Java does.
def create_socket():
    try:
        listener = socket.socket(socket.AF_INET6)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    except socket.error:
        return socket.socket()
    return listener


def listen_if_free(port):
    listener = create_socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        listener.bind(("", port))
        listener.listen(64)
    except socket.error:
        listener.close()
        return None
    return listener


def main(ports):
    listeners = [listener for listener in map(listen_if_free, ports) if listener]
    bound = "".join(" %d" % listener.getsockname()[1] for listener in listeners)
    os.write(STDOUT, ("listening%s\n" % bound).encode())
    deadline = time.time() + HEARTBEAT_TIMEOUT_SECONDS
    while time.time() < deadline:
        for ready in select.select([STDIN] + listeners, [], [], 1)[0]:
            if ready != STDIN:
                ready.accept()[0].close()
            elif os.read(STDIN, 64):
                deadline = time.time() + HEARTBEAT_TIMEOUT_SECONDS
            else:
                return


main([int(port) for port in sys.argv[1:]])
