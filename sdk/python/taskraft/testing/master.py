"""A real master for tests of your program."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType

from .._client.client import Client
from .._transport.settings import Settings
from .._transport.trust import Trust
from .._transport.wire import Connection
from ..errors import TaskraftError
from .ports import must_be_free, reserve

START_TIME = 30.0  # seconds for a master on a busy machine


class Master:
    """A cluster of one master, as a process of its own on loopback.

    program is the path of the taskraft binary, by default the result of find_binary. port is the
    first of its three ports, or 0 for free ones, which stay reserved until close. With a cluster
    key it uses TLS, and settings configure its client. flags are added to `taskraft master`. close
    deletes the data.
    """

    def __init__(
        self,
        program: str = "",
        port: int = 0,
        cluster_key_file: str = "",
        settings: Settings | None = None,
        flags: Sequence[str] = (),
    ) -> None:
        found = program or find_binary()
        self._reserved = ExitStack()
        ports = [port + i if port else self._reserved.enter_context(reserve()) for i in range(3)]
        self._grpc, self._raft, self.http = (f"127.0.0.1:{p}" for p in ports)
        self._program, self._key, self._flags = found, cluster_key_file, flags
        self._settings = settings or Settings((self.http,))
        self._dir = tempfile.TemporaryDirectory(prefix="taskraft-test-")
        self._process: subprocess.Popen[bytes] | None = None
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        self.client = Client(self._settings)

    def start(self) -> None:
        """Starts the master, with the data that it had, and waits until it serves."""
        command = [self._program, "master", "--name", "n1", "--data-dir", f"{self._dir.name}/n1"]
        command += ["--peers", f"n1={self._raft}", "--raft-addr", self._raft]
        command += ["--grpc-addr", self._grpc, "--http-addr", self.http, *self._flags]
        for address in (self._grpc, self._raft, self.http):
            must_be_free(address)
        if self._key:
            command += ["--cluster-key-file", self._key]
        elif sys.platform != "linux":  # where a master cannot tell users apart, and would not start
            command += ["--same-user=false"]
        env = {k: v for k, v in os.environ.items() if not k.startswith("TASKRAFT_")}
        log = Path(self._dir.name, "log")
        with log.open("ab") as out:
            self._process = subprocess.Popen(command, stdout=out, stderr=out, env=env)
        end = time.monotonic() + START_TIME
        while not self._ready():
            if self._process.poll() is not None or time.monotonic() > end:
                raise TaskraftError(f"the master does not start:\n{log.read_text()[-2000:]}")
            time.sleep(0.02)

    def _ready(self) -> bool:
        address = self._settings.addresses()[0]
        trust = Trust(self._settings.with_token()) if address.tls else None
        connection = Connection(address, trust)
        try:
            return connection.exchange("GET", "/readyz", {}, None, 5.0).status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def stop(self, signal: int = signal.SIGTERM) -> None:
        """Ends the process, to test how a program bears it. start brings it back."""
        if self._process is not None:
            self._process.send_signal(signal)
            self._process.wait()
            self._process = None

    def close(self) -> None:
        """Ends the master and removes its data."""
        self.stop(signal.SIGKILL)
        if hasattr(self, "client"):
            self.client.close()
        self._reserved.close()
        self._dir.cleanup()

    def __enter__(self) -> Master:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def find_binary() -> str:
    """Returns the taskraft binary: TASKRAFT_BINARY, the one of a platform wheel, or the one in PATH.

    A platform wheel installs the binary as a script, which is not in PATH unless the virtual
    environment is activated.
    """
    user = sysconfig.get_preferred_scheme("user")
    scripts = os.pathsep.join([sysconfig.get_path("scripts"), sysconfig.get_path("scripts", user)])
    found = (
        os.environ.get("TASKRAFT_BINARY")
        or shutil.which("taskraft", path=scripts)
        or shutil.which("taskraft")
    )
    if not found:
        raise FileNotFoundError(
            "the taskraft binary was not found: install the wheel for this platform, "
            "add the binary to PATH, or set TASKRAFT_BINARY"
        )
    return found
