"""The state machine of the fence that stops one ZooKeeper server from accepting writes during a cutover.

The cutover can still be aborted afterwards, because the server's process stays alive until the commit.
The agent (fence_requests.py) calls the transitions. The usual path is:

    (no fence) --arm--> armed --freeze--> frozen --pin--> pinned --commit--> committed --remove--> (no fence)

    armed      The server runs as usual. Two watchdog processes have been started (watchdogs.py).
    frozen     The server is stopped with SIGSTOP, so it keeps its memory, sessions and connections. The
               freeze has a lease. When the lease expires, the watchdogs release the fence.
    pinning    A pin is in progress. The lease still applies.
    pinned     The server cannot start again, and its ports are blocked (pin.py). There is no lease any more.
    committed  The clients use the new ensemble. The server has been killed, or is about to be.
    releasing  The server continues, but what the pin has changed is not undone yet.

`release` aborts the cutover. `release`, `commit` and `remove` are allowed in every state.

The agent and the watchdogs are separate processes, so the state is kept in files (fence_store.py).
`store.load()` reads those files anew, and returns the state, or None if this attempt has no fence. Every change
of state happens under the state lock. Its holder must never wait for a disk or the firewall, because a watchdog
needs the same lock to let the server continue on time.
"""

import base64
import sys
import threading
import time

import files
import server_processes
import system
import watchdogs
from fence_store import IDLE_LEASE_CENTISECONDS, FenceStore
from pin import Pin
from system import RefusalError

# The results of `Fence.commit`.
NO_FENCE, SERVER_KILLED, CALLER_MUST_KILL = "no fence", "server killed", "caller must kill"

# How long a stalled disk may delay the kill of a server that has missed its pin.
DISABLE_TIMEOUT_SECONDS = 0.2


class Fence(object):
    """The fence of one attempt at a cutover. It never changes the fence of another attempt."""

    def __init__(self, port, attempt):
        self.store = FenceStore(port, attempt)
        self.server = server_processes.ServerProcesses(self.store)
        self._pin = Pin(self.store, self.server)

    def arm(self, given_settings, sources):
        """Creates the fence and starts its watchdogs, which run `sources`, the modules of this program."""
        processes, ancestors = server_processes.identify(given_settings["pids"])
        directories = files.DataDirectories.resolve(given_settings["resolve"])
        settings = dict(given_settings, processes=processes, ancestors=ancestors, directories=directories)
        with self.store.lock_state():
            earlier_state = self.store.read_state_of_any_attempt()
            if earlier_state not in (None, "armed"):
                raise RefusalError("the server is still %s by an earlier attempt" % earlier_state)
            self.store.create(settings, sources)
            self.store.save("armed", IDLE_LEASE_CENTISECONDS)
        watchdogs.start(self.store)

    def freeze(self, lease_centiseconds, window):
        """Starts the lease and stops the server. Returns what it has on its disk (`FrozenFiles` in requests.ts).

        `window` names a part of a transaction log to return too, or is None.
        """
        self._suspend(lease_centiseconds)
        self._await_suspension()
        return self._read_frozen_files(window)

    def _suspend(self, lease_centiseconds):
        with self.store.lock_state():
            state = self.store.load()
            if state is None:
                raise RefusalError("this attempt has ended")
            if state not in ("armed", "frozen"):
                raise RefusalError("the server is " + state)
            if not watchdogs.count_running(self.store):
                raise RefusalError("no pause timer is running")
            if self.server.has_exited():
                raise RefusalError("the server has exited or restarted")
            # The lease begins before the signal, because a thread may never stop. A repeated freeze keeps the lease.
            if state == "armed":
                self.store.save("frozen", lease_centiseconds)
            self.server.suspend()

    def _await_suspension(self):
        while not self.server.is_suspended():
            if not self.store.has_time_left():
                raise RefusalError(
                    "a thread did not stop before the lease expired; check whether its disk hangs"
                )
            time.sleep(0.0005)

    def _read_frozen_files(self, window):
        directories = self.store.get_data_directories()
        logs = directories.list_logs()
        epoch = directories.read_epoch()
        data = directories.read_log(**window) if window else None
        # If the reads have stalled, the lease may be over, and the fence's files may belong to a later attempt.
        with self.store.lock_state():
            self.store.require_lease("frozen")
            self.store.record_logs(logs)
        return {
            "epoch": epoch,
            "logs": [name for name, _size, _mtime in logs or []],
            "window": base64.b64encode(data or b"").decode(),
        }

    def pin(self, block_quickly):
        """Makes a freeze permanent. pin.py has the steps, and describes `block_quickly`."""
        self._pin.apply(block_quickly)

    def commit(self):
        """Ends the lease for good.

        A pinned server can do no harm, so the caller may choose when to kill it. Any other is killed here.
        """
        with self.store.lock_state():
            state = self.store.load()
            if state is None:
                return NO_FENCE
            self.store.save("committed")
        if state == "pinned":
            return CALLER_MUST_KILL
        self._disable_and_kill()
        return SERVER_KILLED

    def _disable_and_kill(self):
        """Disables the server first, so that no supervisor restarts it. If the disk stalls, a timer kills it earlier."""
        early_kill = threading.Timer(DISABLE_TIMEOUT_SECONDS, self.server.kill)
        early_kill.start()
        with self.store.lock_changes():
            self._pin.disable_server()
        self.server.kill()
        early_kill.cancel()

    def release(self):
        """Undoes the freeze and the pin. Returns whether the process that was frozen is gone."""
        with self.store.lock_state():
            state = self.store.load()
            if state is None:
                return False
            has_exited = self.server.has_exited()
            # After a commit the clients use the new ensemble, so the server must not continue. It may still
            # be alive, if the agent was killed before it could kill the server.
            if state == "committed":
                self.server.kill()
                has_exited = self.server.was_running_when_armed()
            self._end_freeze(state)
        self._pin.undo_if_releasing()
        return has_exited

    def release_if_expired(self):
        """Is called by the watchdogs. Returns the centiseconds that the lease had left, or None if there is no lease."""
        with self.store.lock_state():
            state = self.store.load()
            if state in (None, "pinned", "committed"):
                return None
            time_left = self.store.read_time_left()
            if time_left > 0:
                return time_left
            self._end_freeze(state)
        self._pin.undo_if_releasing()
        return 0

    def _end_freeze(self, state):
        """The part of a release that cannot stall. The caller holds the state lock."""
        if state != "armed":
            self.server.resume()
        has_pin_to_undo = state not in ("armed", "frozen")
        if has_pin_to_undo:
            self.store.save("releasing")
        else:
            self.store.delete()

    def remove(self):
        """Removes the fence of a server that stays stopped. Returns whether it was frozen or killed."""
        with self.store.lock_state():
            state = self.store.load()
            if state is None:
                return False
            if state == "armed":
                self.store.delete()
                return False
            # A frozen server cannot react to its stop command, and must not run once its ports are open.
            self.store.save("committed")
            self.server.kill()
        with self.store.lock_changes(), self.store.lock_unblocking():
            self._pin.unblock_ports()
            self.store.delete_if("committed")
        return True


# Each watchdog is this file, run as `fence.py PORT ATTEMPT`.
if __name__ == "__main__":
    system.extend_path()
    watchdogs.watch(Fence(int(sys.argv[1]), sys.argv[2]))
