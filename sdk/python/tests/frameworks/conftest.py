"""Sets Django up with the project in store/."""

import atexit
import os
import shutil
import sys
import tempfile
from pathlib import Path

import django
import pytest
from django.db import connection
from places import ROOT

import taskraft
from taskraft.django import outbox

HERE = Path(__file__).parent
DIRECTORY = tempfile.mkdtemp(prefix="taskraft-store-")
atexit.register(shutil.rmtree, DIRECTORY)
sys.path.insert(0, str(HERE))
os.environ.update(DJANGO_SETTINGS_MODULE="store.settings", STORE_DATABASE=f"{DIRECTORY}/db", PYTHONDONTWRITEBYTECODE="1")
os.environ["PYTHONPATH"] = os.pathsep.join(map(str, [ROOT, ROOT / "tests", HERE]))
django.setup()


@pytest.fixture
def sql():
    """Empties the database, and returns a function that executes a statement."""

    def execute(statement):
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    for table, create in (("items", "CREATE TABLE items (name)"), ("taskraft_outbox", outbox.schema("sqlite"))):
        execute(f"DROP TABLE IF EXISTS {table}")
        execute(create)
    return execute


@pytest.fixture
def checked_at_commit():
    """Installs middleware that could correct a call, so that an invalid submit fails only after its commit."""

    class Unchanged(taskraft.Middleware):
        def submit(self, call):
            yield call

    middleware = Unchanged()
    taskraft.add_middleware(middleware)
    yield
    taskraft.remove_middleware(middleware)
