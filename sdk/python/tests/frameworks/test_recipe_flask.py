"""The application of docs/recipes/flask.md, under gunicorn and the worker's command."""

import contextlib
import sqlite3

import httpx2
import pytest
from places import MOCKS
from recipes import Project
from workers import until

import taskraft

# More tasks for shop/tasks.py, which observe what the page promises.
PROBES = """
import threading
from flask import g

both_running = threading.Barrier(2, timeout=30)

@taskraft.task(queue="mail")
def beside_another(name: str) -> list:
    g.name = name
    session = db.session()
    both_running.wait()
    return [g.name, id(session)]

@taskraft.task(queue="mail")
def forgets_to_commit() -> int:
    db.session.add(User(email="uncommitted"))
    db.session.flush()
    if taskraft.attempt().number == 1:
        raise OSError("the first attempt fails")
    return db.session.query(User).filter_by(email="uncommitted").count()

@taskraft.task(queue="mail")
async def on_loop() -> list:
    return [current_app.name, db.engine.pool.checkedout(), db.engine.pool.size() + db.engine.pool._max_overflow]

@taskraft.task(queue="mail", process=True)
def in_process() -> int:
    return db.session.query(User).count()
"""


@pytest.fixture
def project(_taskraft_process, tmp_path):
    project = Project("flask", tmp_path, _taskraft_process)
    project.env |= {"FLASK_SQLALCHEMY_DATABASE_URI": f"sqlite:///{tmp_path}/db", "FLASK_MAIL_SENDER": "shop@example.org"}
    return project


def test_each_attempt_has_its_own_context_and_session(project, _taskraft_process):
    client, directory = _taskraft_process.client, project.directory
    # The page's own test also creates the table.
    assert "1 passed" in project.run("python3 -m pytest -q -p taskraft.pytest_plugin", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    project.write("shop/tasks.py", (directory / "shop/tasks.py").read_text() + PROBES)
    web, worker = project.commands[0].replace(":8000", f":{MOCKS}").splitlines()

    def submit(kind, arguments=None, **options):
        return client.submit_sync(taskraft.call(kind, arguments or {}, queue="mail", **options))

    with project.serve(web, "web.log"), project.serve(worker, "worker.log"):
        until(lambda: "Listening at" in (directory / "web.log").read_text(), "gunicorn listens")
        response = httpx2.post(f"http://127.0.0.1:{MOCKS}/users", json={"email": "bob@example.org"}, timeout=60)
        client.task(response.json()["task"]).result_sync(timeout=60)
        assert "mail from shop@example.org to bob@example.org" in (directory / "worker.log").read_text()

        pair = [submit("beside_another", {"name": name}) for name in "ab"]
        names, sessions = zip(*(task.result_sync(timeout=60) for task in pair), strict=True)
        assert names == ("a", "b") and sessions[0] != sessions[1]
        assert submit("forgets_to_commit", backoff=(0.001, 0.001)).result_sync(timeout=60) == 1
        assert submit("on_loop").result_sync(timeout=60) == ["shop", 0, 15]
        assert submit("in_process").result_sync(timeout=60) == 2

    with contextlib.closing(sqlite3.connect(directory / "db")) as database:
        assert database.execute("SELECT email, welcomed FROM user").fetchall() == [("ada@example.org", 1), ("bob@example.org", 1)]
