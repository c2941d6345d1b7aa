"""The requests with which a cutover drives the fence (fence.py) of a server of the old ensemble.

Each request is a class. Its constructor prepares the request without changing anything, possibly before the write
pause. `run` carries it out, and returns the result. `context` is the `Context` of agent.py.

requests.ts builds the `params`. All have the server's client `port`, and the id of the cutover's `attempt`. The
docstrings list any further keys.
"""

import network
import system
from fence import CALLER_MUST_KILL, Fence


class FenceRequest(object):
    def __init__(self, context, params):
        self.context = context
        self.params = params
        self.fence = Fence(params["port"], params["attempt"])


class ArmRequest(FenceRequest):
    """The params are the fence's settings (`FenceSettings` in settings.ts)."""

    def run(self):
        self.fence.arm(self.params, self.context.sources)


class FreezeRequest(FenceRequest):
    """leaseCentiseconds, and optionally the window of a transaction log to read."""

    def run(self):
        return self.fence.freeze(self.params["leaseCentiseconds"], self.params.get("window"))


class PinRequest(FenceRequest):
    def __init__(self, context, params):
        FenceRequest.__init__(self, context, params)
        store = self.fence.store
        has_blocking_rules = store.load() and store.settings.get("nftInput")
        # Only the nftables library will do here. An `nft` process that was started in advance would not hold the
        # fence's change lock, so it could still block the ports after a release has unblocked them.
        self.run_nft = context.get_nftables().run_in_library if has_blocking_rules else None

    def run(self):
        self.fence.pin(self.block_with_library)

    def block_with_library(self):
        """Returns whether the server's ports are blocked. If they are not, the pin tries a script."""
        if not self.run_nft:
            return False
        settings = self.fence.store.settings
        # The rules let the proxy's packets pass. They name the default mark, but this host may use another.
        rules = settings["nftInput"].replace(settings["mark"], read_proxy_mark(settings))
        return self.run_nft(rules)


class CommitRequest(FenceRequest):
    """Makes a frozen server's clients reconnect, and kills the server.

    - clientPorts: the ports whose connections are reset.
    - mark, markFile: see `read_proxy_mark`.
    - beginForwarding, stateFolder: present if the host must first begin to forward its client port to the new
      ensemble. They are the shell text that does so, and the folder of the forwarding's files. The host forwards
      even if its fence is gone, as after a reboot.
    """

    def __init__(self, context, params):
        FenceRequest.__init__(self, context, params)
        self.forwarding = None
        if params.get("beginForwarding"):
            self.forwarding = network.Forwarding(
                context.get_nftables(), params["port"], params["stateFolder"]
            )

    def run(self):
        if self.fence.store.is_superseded():
            return
        try:
            if self.forwarding:
                self.begin_forwarding()
        finally:
            self.disconnect_clients_and_kill()

    def begin_forwarding(self):
        has_begun = self.forwarding.begin()
        if not has_begun:
            system.run_checked(self.params["beginForwarding"])

    def disconnect_clients_and_kill(self):
        # A killed server's connections stay open while the kernel frees its memory, so they are reset first.
        proxy_mark = int(read_proxy_mark(self.params), 0)
        are_reset = network.reset_connections(self.params["clientPorts"], spared_mark=proxy_mark)
        outcome = self.fence.commit()
        if outcome != CALLER_MUST_KILL:
            return
        if are_reset:
            # The clients are reconnecting already, and need not wait for the kill.
            self.context.defer(self.fence.server.kill)
        else:
            self.fence.server.kill()


class ReleaseRequest(FenceRequest):
    def run(self):
        return self.fence.release()


class RemoveRequest(FenceRequest):
    def run(self):
        return self.fence.remove()


def read_proxy_mark(params):
    """Returns the firewall mark by which the packets of the forwarding proxy are told from those of clients.

    `mark` is the default, as text. A host that uses another has it in the file `markFile`.
    """
    return system.read_text(params["markFile"], default="").strip() or params["mark"]
