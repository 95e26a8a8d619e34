"""Taskraft for Django. Needs the extra `django`. docs/sdks/django.md is the manual.

    INSTALLED_APPS = [..., "taskraft.django"]
    TASKS = {"default": {"BACKEND": "taskraft.django.backend.TaskraftBackend"}}

    apps.py        reads the setting TASKRAFT
    lifecycle.py   treats connections in a task as in a request
    pools.py       checks the connections of PostgreSQL connection pools
    databases.py   gives a pool process the databases of its worker
    commit.py      has submits wait for the open transactions
    submit.py      submit_on_commit and submit_to_outbox
    outbox.py      the outbox table
    options.py     Taskraft's options on a task of django.tasks

These need django.tasks, and so Django 6:

    backend.py     the backend
    handlers.py    a Django task as a call and as a handler
    results.py     a task record as a TaskResult
    testing.py     the backend for tests
"""

from .options import options
from .outbox import CreateOutbox
from .submit import submit_on_commit, submit_to_outbox

__all__ = ["CreateOutbox", "options", "submit_on_commit", "submit_to_outbox"]
