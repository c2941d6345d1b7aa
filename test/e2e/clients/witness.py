"""witness.py ZOOKEEPER: writes in a single kazoo session until it reads a line, and then reports in JSON."""

import contextlib
import json
import select
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

client = KazooClient(sys.argv[1], timeout=30, connection_retry={"max_tries": -1, "max_delay": 0.2})
client.start()
session = client.client_id[0]
folder = client.create("/kazoo-", sequence=True)
held = client.create(folder + "/held", ephemeral=True)
written = []
print('"ready"', flush=True)
while not select.select([sys.stdin], [], [], 0.05)[0]:
    # An unacknowledged write may be lost, so it is not recorded.
    with contextlib.suppress(KazooException):
        written.append(client.create(folder + "/n-", sequence=True))
there = {folder + "/" + name for name in client.retry(client.get_children, folder)}
faults = {
    "a write is lost": not there.issuperset(written),
    "another session": client.client_id[0] != session or held not in there,
}
print(
    json.dumps({"done": len(written), "faults": [fault for fault, is_so in faults.items() if is_so]}),
    flush=True,
)
client.stop()
