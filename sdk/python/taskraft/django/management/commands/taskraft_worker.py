"""Implements `manage.py taskraft_worker`, which runs a worker for the tasks of all installed applications."""

from __future__ import annotations

import argparse
import importlib
import importlib.util
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import connections
from django.utils import autoreload
from django.utils.module_loading import autodiscover_modules

from .... import __main__ as cli
from ...._client.task import registry
from ...._worker import Worker, logs
from ...._worker.identity import queues_of
from ...._worker.stuck import force_exit_soon
from ....errors import HandlerStuck, TaskraftError


class Command(BaseCommand):
    """Runs a worker. The command takes the flags of `python3 -m taskraft`, and also `--reload` and `--skip-checks`."""

    help = "Runs the tasks in the module 'tasks' of every installed application, until SIGTERM."
    requires_system_checks: list[str] = []  # the checks run later, in _worker, where the reloader survives their errors

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("modules", nargs="*", metavar="MODULE", help="more modules with tasks")
        cli.add_arguments(parser)
        parser.add_argument(
            "--reload", action="store_true", help="restart when code changes (for development)"
        )
        parser.add_argument("--skip-checks", action="store_true", help="skip system checks")

    def handle(self, **options: Any) -> None:
        args = argparse.Namespace(**options)
        if args.reload and args.exit_when_stuck:
            raise CommandError("--exit-when-stuck cannot be combined with --reload")
        try:
            if args.reload:
                self._run_with_reloader(args)
            else:
                self._worker(args).run()
        except (OSError, TaskraftError, ValueError) as e:
            # Under call_command, the caller's process must not exit.
            if isinstance(e, HandlerStuck) and self._called_from_command_line:
                force_exit_soon()
            raise CommandError(e) from e

    def _run_with_reloader(self, args: argparse.Namespace) -> None:
        """Runs the worker under Django's reloader.

        The reloader takes the main thread, and raises SystemExit there when a file changes.
        """
        workers = []

        def start() -> None:
            workers.append(self._worker(args))
            workers[0]._owns_process = True
            workers[0].start()

        try:
            autoreload.run_with_reloader(start)
        finally:
            for worker in workers:
                worker.stop()

    def _worker(self, args: argparse.Namespace) -> Worker:
        if not args.skip_checks:
            self.check()  # the checks also import the views, which may declare tasks
        for module in args.modules:
            importlib.import_module(module)
        autodiscover_modules("tasks")
        queues = _discover_django_tasks() if importlib.util.find_spec("django.tasks") else set()
        if not registry:
            raise CommandError("no installed application has a module 'tasks' with a task")
        args.queue = args.queue or [(queue, 1) for queue in sorted({*queues, *queues_of(registry)})]
        connections.close_all()  # this thread runs no tasks, so it does not need its connections
        logs.use_default()
        return cli.make_worker(args, args.modules)


def _discover_django_tasks() -> set[str]:
    """Registers the tasks of django.tasks, and returns the backends' queues, any of which `using()` may select."""
    from django.tasks import task_backends

    from ... import handlers
    from ...backend import TaskraftBackend

    backends = [backend for backend in task_backends.all() if isinstance(backend, TaskraftBackend)]
    if backends:
        handlers.discover()
    return {queue for backend in backends for queue in backend.queues}
