"""Handlers with process=True."""

import concurrent.futures
import contextlib
import logging
import multiprocessing
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

import taskraft
from places import ROOT
from taskraft._worker.processes import Limits
from workers import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the tests read /proc")

kept = []
started = []
NEVER = 600  # as kill_grace: only an orderly exit ends the attempt within a test
# It reports that it runs and that it got SIGTERM, and then exits or does not.
PROGRAM = """
import os, pathlib, signal, sys, time
def terminated(*_):
    pathlib.Path(sys.argv[1] + ".term").touch()
    if sys.argv[2] == "polite":
        sys.exit()
signal.signal(signal.SIGTERM, terminated)
pathlib.Path(sys.argv[1]).write_text(str(os.getpid()))
time.sleep(600)
"""
pooled = taskraft.task(queue="pool", process=True, max_attempts=1, require={"for": "pool"})


@pooled
def pid_of(megabytes: int = 0) -> int:
    kept.append(b"x" * (megabytes << 20))
    return os.getpid()


@pooled
def start_processes() -> list[int]:
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        found = list(pool.map(abs, [-1, -2]))
    program = subprocess.Popen(["sleep", "600"])
    fork = multiprocessing.get_context("fork")
    runs = fork.Event()
    child = fork.Process(target=lambda: (runs.set(), time.sleep(600)))
    child.start()
    runs.wait()
    program.terminate()
    child.terminate()
    child.join()
    return [*found, program.wait(), child.exitcode]


@pooled
def convert(directory: str, manners: str) -> None:
    for name, session in (("near", False), ("far", True)):
        command = [sys.executable, "-S", "-c", PROGRAM, f"{directory}/{name}", manners]
        subprocess.Popen(command, start_new_session=session)
    while True:
        try:
            Path(directory, "handler").write_text(str(os.getpid()))
            while True:
                taskraft.attempt().write("x" * 100_000)  # Stopped must not tear a message apart
        except taskraft.Stopped as why:
            Path(directory, "handler.term").write_text(str(why))
            if manners == "polite":
                raise


@pooled
def die_and_leave_a_fork(file: str) -> None:
    if (child := os.fork()) == 0:
        time.sleep(600)
    Path(file).write_text(str(child))
    os._exit(7)


@pooled
def trust_a_program(file: str) -> str:
    signal.signal(signal.SIGTERM, lambda *_: None)  # as if the program's exit had won the race
    program = subprocess.Popen(["sleep", "600"])
    Path(file).touch()
    program.wait()
    return "converted"


@pooled
def what_is_set_up() -> list[str]:
    logging.getLogger("app").warning("hello %s", "worker")
    return started


@contextlib.contextmanager
def worker(**options):
    tasks = (pid_of, start_processes, convert, die_and_leave_a_fork, trust_a_program, what_is_set_up)
    one = taskraft.Worker(*tasks, slots=1, labels={"for": "pool"}, drain_timeout=0, **options)
    one.start()
    try:
        yield one
    finally:
        one.stop()


def alive(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


def pids_in(directory):
    files = [directory / name for name in ("handler", "near", "far")]
    pids = []

    def all_written():
        pids[:] = [f.exists() and f.read_text() for f in files]
        return all(pids)

    until(all_written, "the handler's programs run", 60)
    return pids


def test_a_handler_may_start_and_terminate_processes(taskraft_master):
    with worker():
        assert start_processes.submit_sync().result_sync(60) == [1, 2, -15, -15]


@pytest.mark.parametrize(("manners", "grace"), [("polite", NEVER), ("stubborn", 0.3)])
def test_a_cancel_ends_the_whole_tree(taskraft_master, tmp_path, manners, grace):
    with worker(kill_grace=grace):
        task = convert.submit_sync(str(tmp_path), manners)
        pids = pids_in(tmp_path)
        task.cancel_sync()
        until(lambda: not any(map(alive, pids)), "all have exited")
        assert task.wait_sync(60).state == "CANCELLED"
        if manners == "polite":
            assert {f.stem for f in tmp_path.glob("*.term")} == {"handler", "near", "far"}
            assert (tmp_path / "handler.term").read_text() == "cancelled"
        assert str(pid_of.run_sync()) not in pids


def test_the_work_of_a_terminated_program_is_no_result(taskraft_master, tmp_path):
    with worker():
        task = trust_a_program.submit_sync(str(tmp_path / "runs"))
        until((tmp_path / "runs").exists, "the program runs", 60)
    record = task.record_sync()
    assert (record.state, record.failures) == ("READY", 0)


def test_dead_processes(taskraft_master, tmp_path):
    with worker():
        first = pid_of.run_sync()
        os.kill(first, signal.SIGTERM)  # as a service manager sends it to all
        assert pid_of.run_sync() == first
        os.kill(first, signal.SIGKILL)
        task = pid_of.submit_sync()
        assert task.result_sync(60) != first and task.record_sync().attempts == 1
        with pytest.raises(taskraft.TaskDead, match="ended with code 7$"):
            die_and_leave_a_fork.submit_sync(str(tmp_path / "fork")).result_sync(60)
        until(lambda: not alive((tmp_path / "fork").read_text()), "the fork has exited")


def test_recycling(taskraft_master):
    with worker(max_tasks_per_process=3, max_memory_per_process="150MiB"):
        a, b, c, d, e = (pid_of.run_sync(size) for size in (0, 0, 0, 150, 0))
    assert a == b == c and len({c, d, e}) == 3 and not any(map(alive, (c, d, e)))


@pytest.mark.parametrize(("text", "size"), [("512MiB", 512 << 20), ("1.5 GB", 1_500_000_000), (0, 0)])
def test_memory_limits(text, size):
    assert Limits.of(0, text, 1).memory == size
    for wrong in (200_000, "much", -1):
        with pytest.raises(ValueError, match="such as 512MiB"):
            Limits.of(0, wrong, 1)


class Suffix(taskraft.Middleware):
    def __init__(self, text):
        self.text = text

    def handle(self, attempt):
        return [*(yield), self.text]


def initialize():
    started.append("hook")


def fail_to_initialize():
    raise OSError("no licence")


def test_what_the_program_has_installed_reaches_the_pool(taskraft_master, caplog):
    middleware, unpicklable = Suffix("middleware"), lambda: None
    try:
        taskraft.add_middleware(middleware)
        taskraft.on_process_start(initialize)
        taskraft.on_process_start(unpicklable)
        with worker():
            assert what_is_set_up.run_sync() == what_is_set_up.run_sync() == ["hook", "middleware"]
        assert [r.taskraft_kind for r in caplog.records if r.message == "hello worker"] == ["what_is_set_up"] * 2
        assert caplog.text.count("<lambda> is missing in the pool process") == 1
        taskraft.on_process_start(fail_to_initialize)
        with worker(), pytest.raises(taskraft.TaskDead, match="cannot be set up: OSError: no licence"):
            pid_of.run_sync()
    finally:
        taskraft.remove_middleware(middleware)
        for hook in (initialize, unpicklable, fail_to_initialize):
            taskraft.remove_hook(hook)


@contextlib.contextmanager
def command(master, directory, *arguments):
    env = {**os.environ, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests'}", "TASKRAFT_HTTP": master.http}
    with (directory / "log").open("w") as log:
        process = subprocess.Popen([sys.executable, "-B", *arguments], cwd=directory, env=env, stderr=log)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


BOOT = """
import atexit, logging, sys, taskraft
ready = []
{logging}
class Counting(taskraft.Middleware):
    def handle(self, attempt):
        ready.append("middleware")
        yield
taskraft.add_middleware(Counting())
@taskraft.on_process_start
def connect():
    ready.append("hook")
    atexit.register(print, "flushed", file=sys.stderr)
"""
REPORTS = """
import logging, sys, taskraft
@taskraft.task(queue="setup", process=True)
def report():
    logging.getLogger("app").info("made")
    return sys.modules["boot"].ready
"""


@pytest.mark.parametrize(
    ("configuration", "line"),
    [
        ("", "INFO task {id}: made\n"),
        ("logging.basicConfig(level=logging.DEBUG, format='<%(message)s>')", "<made>\n"),
    ],
    ids=["default", "own"],
)
def test_the_command_sets_a_process_up_as_itself(taskraft_master, tmp_path, configuration, line):
    (tmp_path / "boot.py").write_text(BOOT.format(logging=configuration))
    (tmp_path / "reports.py").write_text(REPORTS)
    with command(taskraft_master, tmp_path, "-m", "taskraft", "boot", "reports") as process:
        task = taskraft.client().submit_sync(taskraft.call("report", queue="setup"))
        assert task.result_sync(60) == ["hook", "middleware"]
        process.terminate()
        assert process.wait(60) == 0
    log = (tmp_path / "log").read_text()
    assert log.count("made") == 1 and line.format(id=task.id) in log and "flushed" in log
    assert ("<worker " in log) == bool(configuration)


@pytest.mark.parametrize("end", ["os._exit(0)", "sys.exit()"])
def test_nothing_outlives_a_worker_that_was_not_stopped(taskraft_master, tmp_path, end):
    code = f"""
import os, sys, time, taskraft, test_pool
taskraft.Worker(test_pool.convert, labels={{"for": "pool"}}).start()
while not os.path.exists("go"):
    time.sleep(0.01)
{end}
"""
    with command(taskraft_master, tmp_path, "-c", code) as process:
        task = convert.submit_sync(str(tmp_path), "stubborn")
        pids = pids_in(tmp_path)
        (tmp_path / "go").touch()
        assert process.wait(60) == 0
        until(lambda: not any(map(alive, pids)), "all have exited")
        task.cancel_sync()


def initialize_slowly():
    time.sleep(1.5)


def test_the_start_of_a_process_uses_none_of_the_timeout(taskraft_master, caplog):
    try:
        taskraft.on_process_start(initialize_slowly)
        with worker():
            record = pid_of.using(timeout=1).submit_sync().wait_sync()
        assert record.state == "SUCCEEDED"
        assert {ended.cause for ended in record.ended[:-1]} == {"released"}
        taskraft.on_process_start(fail_to_initialize)
        with worker(), pytest.raises(taskraft.TaskDead, match="cannot be set up: OSError: no licence"):
            pid_of.using(timeout=1).run_sync()
        assert "cannot start a pool process: OSError: no licence" in caplog.text
    finally:
        taskraft.remove_hook(initialize_slowly)
        taskraft.remove_hook(fail_to_initialize)
