"""python3 -m taskraft app.tasks: a worker for the tasks of modules."""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import sys
import threading
from collections.abc import Sequence

from ._client import frameworks
from ._core.durations import parse
from ._worker import Worker, logs
from ._worker.stuck import force_exit_soon
from .errors import HandlerStuck, TaskraftError


def main() -> int:
    """Runs a worker until SIGTERM. Returns the exit code."""
    parser = argparse.ArgumentParser(
        prog="python3 -m taskraft",
        description="Run the tasks of these modules until SIGTERM. TASKRAFT_HTTP names the masters.",
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE", help="such as app.tasks")
    add_arguments(parser)
    args = parser.parse_args()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)  # logs of services show what handlers print
    sys.path.insert(0, os.getcwd())
    for module in args.modules:
        try:
            frameworks.import_module(module)
        except ModuleNotFoundError as e:
            if e.name is None or not f"{module}.".startswith(f"{e.name}."):
                raise  # the module imports something that is missing
            want = f": want {module[:-3]}, not the name of its file" if module[-3:] == ".py" else ""
            if module in ("worker", "run", "start") and len(args.modules) > 1:
                want = ": there are no subcommands, so name only the modules"
            where = f"neither in {os.getcwd()} nor installed"
            print(f"taskraft: there is no module {module}, {where}{want}", file=sys.stderr)
            return 1
    logs.use_default()
    try:
        make_worker(args, args.modules).run()
    except OSError as e:  # a file with a token or a certificate
        print(f"taskraft: {e.filename or 'worker'}: {e.strerror or e}", file=sys.stderr)
        return 1
    except (TaskraftError, ValueError) as e:
        if isinstance(e, HandlerStuck):
            force_exit_soon()
        print(f"taskraft: {e}", file=sys.stderr)
        return 1
    return 0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the worker's flags to a command."""
    parser.add_argument("--slots", type=int, default=0, help="tasks at once (default 0: one per CPU)")
    parser.add_argument(
        "--queue",
        type=_queue,
        action="append",
        default=[],
        metavar="QUEUE[=WEIGHT]",
        help="take tasks of this queue only; may be given several times",
    )
    parser.add_argument(
        "--queue-slots",
        type=_queue_slots,
        action="append",
        default=[],
        metavar="QUEUE=N",
        help="the most slots that this queue's tasks may occupy, such as video=2; may be given several times",
    )
    parser.add_argument(
        "--id", default="", help="the worker's name (default: host and a random part)"
    )
    parser.add_argument(
        "--app", default="", metavar="NAME", help="the application's name; a schedule then also stops when its whole task is removed"
    )
    parser.add_argument(
        "--label",
        type=_label,
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="describes the worker; may be given several times",
    )
    parser.add_argument(
        "--has",
        type=_amounts,
        action="append",
        default=[],
        metavar="NAME=AMOUNT",
        help="what the tasks here share, such as gpu=2; may be given several times",
    )
    parser.add_argument(
        "--drain-timeout",
        type=_seconds,
        default=30.0,
        metavar="SECONDS",
        help="how long running tasks may go on after SIGTERM (default 30)",
    )
    parser.add_argument(
        "--exit-when-done",
        action="store_true",
        help="exit when the queues have no unfinished tasks, after running at least one task",
    )
    parser.add_argument(
        "--health-addr",
        default="",
        metavar="HOST:PORT",
        help="serve /livez and /readyz on this address; :8080 means all interfaces (default: off)",
    )
    parser.add_argument(
        "--exit-when-stuck",
        type=_seconds,
        metavar="DURATION",
        help="drain and exit with status 1 once a handler has not returned this long after it was told to stop (default: off)",
    )
    parser.add_argument(
        "--max-tasks-per-process",
        type=int,
        default=0,
        metavar="N",
        help="replace a pool process after so many tasks (default: never)",
    )
    parser.add_argument(
        "--max-memory-per-process",
        default="0",
        metavar="SIZE",
        help="replace a pool process that holds more than this after a task, such as 512MiB",
    )
    parser.add_argument(
        "--kill-grace",
        type=_seconds,
        default=5.0,
        metavar="SECONDS",
        help="how long a stopped pool process may clean up before it is killed (default 5)",
    )
    parser.add_argument(
        "--max-kept",
        type=int,
        default=1000,
        metavar="N",
        help="how many handlers of suspended workflows stay alive to avoid replays (default 1000; 0: none)",
    )
    parser.add_argument(
        "--max-kept-bytes",
        default="64MiB",
        metavar="SIZE",
        help="the total size of the payloads and histories of kept handlers (default 64MiB)",
    )


def make_worker(args: argparse.Namespace, setup_modules: Sequence[str] = ()) -> Worker:
    """Returns a worker with those flags, for all tasks that are imported."""
    return Worker(
        slots=args.slots,
        queues=dict(args.queue),
        queue_slots=dict(args.queue_slots),
        id=args.id,
        app=args.app,
        labels=dict(args.label),
        has=dict(amount for some in args.has for amount in some),
        drain_timeout=args.drain_timeout,
        exit_when_done=args.exit_when_done,
        setup_modules=setup_modules,
        max_tasks_per_process=args.max_tasks_per_process,
        max_memory_per_process=args.max_memory_per_process,
        kill_grace=args.kill_grace,
        max_kept=args.max_kept,
        max_kept_bytes=args.max_kept_bytes,
        health_addr=args.health_addr,
        exit_when_stuck=args.exit_when_stuck,
    )


def _queue(text: str) -> tuple[str, int]:
    if "," in text:
        raise argparse.ArgumentTypeError(f"got {text!r}, want one queue: repeat --queue for the others")
    name, equals, weight = text.partition("=")
    if not name or (equals and not (weight.isdecimal() and int(weight) > 0)):
        raise argparse.ArgumentTypeError(f"got {text!r}, want QUEUE or QUEUE=WEIGHT: mail=3")
    return name, int(weight or 1)


def _queue_slots(text: str) -> tuple[str, int]:
    name, _, slots = text.partition("=")
    if not name or not slots.isdecimal():
        raise argparse.ArgumentTypeError(f"got {text!r}, want QUEUE=N: video=2")
    return name, int(slots)


def _label(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not key or not equals:
        raise argparse.ArgumentTypeError(f"got {text!r}, want KEY=VALUE")
    return key, value


def _amounts(text: str) -> list[tuple[str, str]]:
    found = []
    for part in text.split(","):
        name, _, amount = (s.strip() for s in part.partition("="))
        if not name or not amount[:1].isdecimal():
            raise argparse.ArgumentTypeError(f"got {part!r}, want NAME=AMOUNT: gpu=2 or mem=64GiB")
        found.append((name, amount))
    return found


def _seconds(text: str) -> float:
    seconds = parse(text)
    if seconds is None:
        with contextlib.suppress(ValueError):
            seconds = float(text.removesuffix("s"))  # such as 1e3
    if seconds is None or not 0 <= seconds < threading.TIMEOUT_MAX:
        raise argparse.ArgumentTypeError(f"got {text!r}, want seconds or a duration, such as 30 or 5m")
    return seconds


if __name__ == "__main__":
    sys.exit(main())
