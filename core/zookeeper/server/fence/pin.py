"""Pins a frozen server, which makes its freeze permanent, and undoes that. fence.py has the other transitions.

A pin makes two changes on the host:
- It disables the server, so that it cannot start again, even after a reboot.
- It blocks the server's ports, so that a stray SIGCONT is harmless. `systemctl stop` and `sv down` both send one.

Both changes may stall, and the freeze's lease keeps running meanwhile. If the lease expires, a watchdog lets the
server continue at once, and sets the state to `releasing`. The pin notices that at its next `require_lease`, and
gives up. The watchdog waits for that, and then undoes the two changes.

Three locks (fence_store.py) make this safe:
- The state lock is held only for a moment, to change the state.
- The change lock is held throughout a pin, so that an undo can wait for the pin's end.
- The unblock lock is held while the ports are being unblocked. The fence is deleted only under this lock, so a
  stalled script cannot unblock the ports of a later attempt.

The scripts that are run here are shell texts in the fence's settings (`FenceScripts` in settings.ts).
"""

import system
from fence_store import IDLE_LEASE_CENTISECONDS
from system import RefusalError


class Pin(object):
    def __init__(self, store, server):
        self.store = store
        self.server = server

    def apply(self, block_quickly):
        """Takes the fence from `frozen` to `pinned`. Does nothing if it is pinned already.

        `block_quickly` tries to block the ports without starting a program, and returns whether that has worked.
        """
        with self.store.lock_changes():
            with self.store.lock_state():
                if self.store.load() == "pinned":
                    return
                self.store.require_lease("frozen")
                if self.server.has_exited():
                    raise RefusalError("the server has exited or restarted since it was frozen")
                self.store.save("pinning")

            # 1. Disable. This comes first, so that the clients stay connected if the disk outlasts the lease.
            if not self.disable_server():
                raise RefusalError("the server could not be disabled; check whether its disk is writable")
            self.store.require_lease("pinning")

            # 2. Block the ports.
            is_blocked = block_quickly() or self._block_with_script()
            if is_blocked:
                self.store.record_ports_blocked()
            self.store.require_lease("pinning")

            # 3. Until now, somebody could have continued or started the server. Check that it has written nothing.
            self._require_server_inactive()
            if self.server.was_running_when_armed() and not is_blocked:
                self._kill_instead_of_blocking()
            if not self.store.are_logs_as_recorded():
                raise RefusalError("its transaction log has changed since it was read")

            with self.store.lock_state():
                self.store.require_lease("pinning")
                self.store.save("pinned")

    def disable_server(self):
        """Returns whether the server is disabled. files.py handles the usual case quickly, and the script all others."""
        settings = self.store.settings
        if self.store.get_data_directories().disable(settings["notice"], settings["alone"]):
            return True
        system.run(settings["disable"])
        return "disabled=yes" in system.run(settings["isDisabled"]).stdout

    def _block_with_script(self):
        """Returns whether the ports are blocked. The script prints the reason if they are not."""
        result = system.run(self.store.settings["block"])
        return result.code == 0 and result.stdout == ""

    def _require_server_inactive(self):
        if self.server.was_running_when_armed():
            if not self.server.is_suspended():
                raise RefusalError("the server was continued while it was frozen")
            return
        listening_pids = system.run_checked(self.store.settings["findServers"])
        if listening_pids:
            raise RefusalError("the server was started in the meantime")

    def _kill_instead_of_blocking(self):
        """Kills the server, and extends the lease.

        A watchdog cannot bring a killed server back. If the pin fails after this, the operator's process has to
        release the fence and start the server, so the fence must wait for that process.
        """
        with self.store.lock_state():
            self.store.require_lease("pinning")
            self.store.save("pinning", IDLE_LEASE_CENTISECONDS)
            self.server.kill()

    def undo_if_releasing(self):
        """Unblocks the ports, lets the server start again, and deletes the fence.

        If a script fails, the fence stays in `releasing`, because nothing else records what is left to do.
        """
        # 1. Unblock at once, without waiting for a stalled pin, so that the clients can return. A failure is ignored.
        with self.store.lock_unblocking():
            if self.store.load() != "releasing":
                return
            system.run(self.store.settings["unblock"])

        # 2. A stalled pin may yet disable the server or block its ports. Wait for its end, and then undo both.
        with self.store.lock_changes(), self.store.lock_unblocking():
            if self.store.load() != "releasing":
                return
            self.unblock_ports()
            # A server that was not running stays disabled.
            if self.server.was_running_when_armed():
                system.run_checked(self.store.settings["enable"])
            self.store.delete_if("releasing")

    def unblock_ports(self):
        """The caller holds the change lock and the unblock lock.

        A firewall tool that does not work is an error only if the pin has blocked the ports with it.
        """
        script_name = "unblockApplied" if self.store.were_ports_blocked() else "unblock"
        system.run_checked(self.store.settings[script_name])
