"""Integrates Taskraft with Django. It needs the extra `django`, and its manual is docs/sdks/django.md.

Add these lines to your settings:

    INSTALLED_APPS = [..., "taskraft.django"]
    TASKS = {"default": {"BACKEND": "taskraft.django.backend.TaskraftBackend"}}

The package has these modules:

    apps.py        reads the setting TASKRAFT
    lifecycle.py   manages a task's database connections as Django manages a request's
    workflows.py   manages connections and transactions around a workflow's steps and waits
    pools.py       checks the connections of PostgreSQL connection pools
    queries.py     cancels the PostgreSQL query of a stopped handler
    databases.py   gives a pool process the database settings of its worker
    commit.py      delays submits until the open transactions commit
    submit.py      defines submit_on_commit and submit_to_outbox
    outbox.py      creates, writes and searches the outbox table
    options.py     sets Taskraft's options on a task of django.tasks

The following modules need django.tasks, and therefore Django 6:

    backend.py     defines the task backend
    handlers.py    converts a Django task to a call and to a handler
    results.py     converts a task record to a TaskResult
    testing.py     defines the task backend for tests
"""

from .options import options
from .outbox import CreateOutbox
from .submit import submit_on_commit, submit_to_outbox

__all__ = ["CreateOutbox", "options", "submit_on_commit", "submit_to_outbox"]
