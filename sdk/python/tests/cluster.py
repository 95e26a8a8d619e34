"""Three masters as processes, to be killed."""

import os
import signal
import subprocess
import time
from pathlib import Path

from places import PROXY

import taskraft
from taskraft._transport.masters import Masters
from taskraft.testing import must_be_free

NAMES = ("n1", "n2", "n3")


class Cluster:
    """Masters n1 to n3, whose gRPC, Raft and HTTP ports are ten apart."""

    def __init__(self, port: int, directory: Path, *flags: str, scheme: str = "") -> None:
        self._port, self._dir, self._flags = port, directory, flags
        self._processes: dict[str, subprocess.Popen] = {}
        self.http = [scheme + self._address(name, 2) for name in NAMES]
        self.grpc = [self._address(name, 0) for name in NAMES]
        if PROXY:
            self.http, self.grpc = [PROXY], [f"http://{PROXY}"]

    def __enter__(self) -> "Cluster":
        self.settings = taskraft.Settings(tuple(self.http))
        try:
            for name in NAMES:
                self.start(name)
            self.leader()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for name in NAMES:
            self.kill(name)

    def _address(self, name: str, kind: int) -> str:
        return f"127.0.0.1:{self._port + 10 * NAMES.index(name) + kind}"

    def start(self, name: str) -> None:
        """Starts a master with the data that it had."""
        for kind in range(3):
            must_be_free(self._address(name, kind))
        command = [os.environ["TASKRAFT_BINARY"], "master", "--name", name]
        command += ["--data-dir", str(self._dir / name)]
        command += ["--peers", ",".join(f"{n}={self._address(n, 1)}" for n in NAMES)]
        command += ["--grpc-addr", self._address(name, 0), "--raft-addr", self._address(name, 1)]
        command += ["--http-addr", self._address(name, 2), *self._flags]
        env = {k: v for k, v in os.environ.items() if not k.startswith("TASKRAFT_")}
        with (self._dir / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(command, stdout=log, stderr=log, env=env)

    def kill(self, name: str) -> None:
        """Ends a master as kill -9 does."""
        process = self._processes.pop(name, None)
        if process is not None:
            process.send_signal(signal.SIGKILL)
            process.wait()

    def leader(self) -> str:
        """Waits until there is a leader, and returns its name."""
        masters = Masters(self.settings, patience=30)
        end = time.monotonic() + 30
        while time.monotonic() < end:
            name = masters.get("/v1/cluster/status").get("leader", {}).get("name", "")
            if name in self._processes:
                return name
        raise AssertionError("no leader within 30 s")

    def client(self) -> taskraft.Client:
        """Returns a client of these masters."""
        return taskraft.Client(self.settings)
