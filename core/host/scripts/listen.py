# The same as listen.pl, for Python 2 and 3.
import os, select, socket, sys, time
got = {}
for port in sys.argv[1:]:
    try:
        try: s = socket.socket(socket.AF_INET6); s.setsockopt(41, 26, 0)
        except socket.error: s = socket.socket()
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1); s.bind(("", int(port))); s.listen(64); got[s] = port
    except socket.error: pass
os.write(1, (" ".join(["listening"] + list(got.values())) + "\n").encode())
end = time.time() + 30
while time.time() < end:
    for s in select.select([0] + list(got), [], [], 1)[0]:
        if s == 0: end = time.time() + 30 if os.read(0, 64) else 0
        else: s.accept()[0].close()
