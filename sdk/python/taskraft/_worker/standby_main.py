"""Implements the standby process (see standby.py), which imports the SDK only when it has to send a heartbeat.

The worker sends its state to this process as JSON lines, at least once for each of its own heartbeats. Whenever a
master accepts a heartbeat from this process, this process sends the heartbeat's monotonic time back.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import time

TYPE_CHECKING = False  # importing typing would double the start-up time
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

_BLOCKED_SECONDS = 2.0  # the worker counts as blocked after this many seconds without a tick of its clock
# The CPU ticks per second, out of 100, above which the worker counts as computing. Threads that wait for the GIL use a
# few ticks.
_BUSY_TICKS_PER_SECOND = 15
_LONGEST_GRACE = 3600.0  # seconds for which the masters wait for a handler after its timeout


def main(worker: int) -> None:
    """Runs until the worker has exited."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # the worker still drains after these
    state: dict[str, Any] = {"ttl": 10.0, "until": 0.0}
    beat: Callable[[], bool] | None = None
    rest, due = b"", time.monotonic() + 1
    ticks = 0
    while os.getppid() == worker:  # EOF is not enough, because the worker's forks may keep the pipe open
        if select.select([0], [], [], max(due - time.monotonic(), 0))[0]:
            if not (data := os.read(0, 1 << 16)):
                return
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                state.update(json.loads(line))
            # The worker's next heartbeat is due a third of the TTL after its last.
            due = state.get("beat", 0.0) + 0.45 * state["ttl"]
            continue
        now = time.monotonic()
        due = now + state["ttl"] / 4
        # A worker that is suspended, or that hangs beyond every timeout, must lose its tasks. A worker that is using
        # the CPU does not count as hung.
        earlier_ticks, ticks = ticks, _cpu_ticks(worker)
        grace = _LONGEST_GRACE if state.get("supervises") and ticks - earlier_ticks > _BUSY_TICKS_PER_SECOND * state["ttl"] / 4 else 0.0
        if now < state["until"] + grace and not _is_suspended(worker):
            beat = beat or _create_heartbeat(state)
            if beat():
                os.write(1, f"{now}\n".encode())


def _create_heartbeat(state: dict[str, Any]) -> Callable[[], bool]:
    sys.path += state["path"]
    from urllib.parse import quote

    from taskraft._transport.masters import Masters
    from taskraft._transport.members import Roster
    from taskraft._transport.settings import Settings
    from taskraft._worker.shared_state import SharedState
    from taskraft.errors import TaskraftError

    masters = Masters(Settings(**state["settings"]))
    masters.version_check.has_passed = True  # the worker has got tasks from these masters
    shared = SharedState(state["shared"])

    def beat() -> bool:
        # Use each member list from the worker only once. While the worker is blocked, this process gets newer lists
        # from the masters.
        if "roster" in state:
            masters.pool.adopt(Roster(*state.pop("roster")))
        path, body = f"/v1/workers/{quote(state['id'], safe='')}:heartbeat", {"boot_id": state["boot"]}
        is_blocked = state["supervises"] and shared.seconds_since_tick() >= _BLOCKED_SECONDS
        if is_blocked:
            shared.raise_epoch()
            body |= {"blocked": True, "held": [str(fence) for fence in shared.fences()]}
        try:
            masters.call("POST", path, body, timeout=state["ttl"] / 3)
        except TaskraftError:
            return False
        finally:
            if is_blocked:
                shared.raise_epoch()
        return True

    return beat


def _cpu_ticks(pid: int) -> int:
    """Returns the CPU time of a process in hundredths of a second, or 0 without Linux's /proc."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as f:
            fields = f.read().rpartition(b")")[2].split()
    except OSError:
        return 0
    return int(fields[11]) + int(fields[12])


def _is_suspended(pid: int) -> bool:
    """Reports whether SIGSTOP or a debugger has stopped a process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as f:
            state = f.read().rpartition(b")")[2]
    except OSError:
        with os.popen(f"ps -o stat= -p {pid:d}") as ps:
            state = ps.read().encode()
    return state.strip()[:1] in (b"T", b"t")


if __name__ == "__main__":
    main(int(sys.argv[1]))
