"""Runs nftables commands during a cutover's write pause, when starting the `nft` program would take too long.

There are two quick ways, both set up before the pause:
1. libnftables is loaded into this process.
2. If the library does not load, `nft` is started in advance, and waits for its input.

Either way, the caller learns whether the commands have worked. If they have not, as on a host with only iptables,
the caller runs a script from host/firewall/ that covers every case.
"""

import system

try:
    import ctypes
except ImportError:
    ctypes = None


class Nftables(object):
    """What this host offers. `library` is a `Libnftables`, or None if that does not work here."""

    def __init__(self):
        # The program is tried first for two reasons. Our scripts use nftables only if the program exists, and the
        # library would end this process on a kernel without nftables.
        self.is_usable = system.succeeds(["nft", "list", "tables"])
        self.library = load_libnftables() if self.is_usable else None

    def prepare(self):
        """Returns a function that takes a text of commands, runs it as one transaction, and returns whether it worked.

        The function may be called only once, because an `nft` process exits at the end of its input.
        """
        if not self.is_usable:
            return lambda _commands: False
        if self.library:
            return self.library.run
        return system.start_in_advance(["nft", "-f", "-"])


def load_libnftables():
    """Returns a `Libnftables`, or None if the library is missing or does not work."""
    if ctypes is None:
        return None
    try:
        shared_object = ctypes.CDLL("libnftables.so.1")
    except OSError:
        return None
    library = Libnftables(shared_object)
    return library if library.context and library.run("list tables") else None


class Libnftables(object):
    def __init__(self, shared_object):
        self.shared_object = shared_object
        shared_object.nft_ctx_new.restype = ctypes.c_void_p
        # A `struct nft_ctx *`, which is null if the library has failed to create it.
        self.context = ctypes.c_void_p(shared_object.nft_ctx_new(0))

    def run(self, commands):
        """Returns whether the commands have succeeded."""
        text = system.to_bytes(commands + "\n")
        return self.shared_object.nft_run_cmd_from_buffer(self.context, text) == 0
