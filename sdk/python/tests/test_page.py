"""The Python code of the manual runs as it is written there."""

import ast
import asyncio
import inspect
import os
import re
import subprocess
import sys
import types
from pathlib import Path
from typing import Any

import pytest
from places import ROOT

import taskraft
import taskraft.otel
from taskraft._client.client import use
from taskraft._client.task import registry
from taskraft.testing import Master

DOCS = ROOT.parent.parent / "docs"
PAGE = DOCS / "sdks" / "python.md"
# The code of webhooks.md needs no SDK, and worker/post tests it.
GUIDES = [p for p in sorted(DOCS.glob("guides/*.md")) if "```python" in p.read_text()]
GUIDES.remove(DOCS / "guides" / "webhooks.md")
GUIDES.remove(DOCS / "guides" / "agents.md")  # see frameworks/test_agents.py
FILE = re.compile(r"<!-- file: (\S+) -->\n```python\n(.*?)```", re.S)
BLOCK = re.compile(r"(?:<!-- (from|not run): ([^\n]+) -->\n)?```python\n(.*?)```", re.S)
DEFINITIONS = (ast.Import, ast.ImportFrom, ast.FunctionDef, ast.AsyncFunctionDef)


@pytest.fixture
def kinds():
    """Forgets the tasks that the page defines."""
    before = dict(registry)
    registry.clear()
    yield
    registry.clear()
    registry.update(before)
    sys.modules["taskraft._periodic"].declared.clear()
    taskraft.otel.uninstrument()


def test_code_of_the_page(
    kinds: None, taskraft_master: Master, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = types.ModuleType("tasks")  # from which blocks import what others define
    monkeypatch.setitem(sys.modules, "tasks", page)
    space = page.__dict__
    space["asyncio"] = asyncio
    blocks = BLOCK.findall(PAGE.read_text())
    assert len(blocks) > 8
    for kind, source, code in blocks:
        if kind == "from":
            assert code in (ROOT.parent.parent / source).read_text()
        if kind != "not run" and not source.startswith("examples/fastapi/"):  # see frameworks/
            run(ast.parse(code).body, space)


def test_code_of_the_django_page() -> None:
    """Every block is a part of the example, which tests/frameworks runs."""
    blocks = BLOCK.findall((DOCS / "sdks" / "django.md").read_text())
    assert blocks
    for kind, source, code in blocks:
        assert kind == "from" and code in (ROOT.parent.parent / source).read_text()


@pytest.mark.parametrize("guide", GUIDES, ids=lambda guide: guide.stem)
def test_code_of_a_guide(guide: Path, kinds: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each block stands alone, with the quick start's tasks.py and a master for its page."""
    tasks = types.ModuleType("tasks")
    monkeypatch.setitem(sys.modules, "tasks", tasks)
    files = dict(FILE.findall((DOCS / "start" / "quick-start.md").read_text()))
    exec(files["tasks.py"], tasks.__dict__)
    master = Master()
    before = use(master.client)
    try:
        for _, _, code in BLOCK.findall(guide.read_text()):
            call = "test_send(None)" if "def test_send" in code else ""
            run(ast.parse(code + call).body, {"__name__": "guide"})
    finally:
        use(before)
        master.close()


def test_tests_of_the_tutorial(tmp_path: Path) -> None:
    for name, code in FILE.findall((DOCS / "start" / "tutorial.md").read_text()):
        (tmp_path / name).write_text(code)
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    env.pop("TASKRAFT_TEST_PORT", None)  # the master of this run listens there
    command = [sys.executable, "-B", "-m", "pytest", "-q", "-p", "taskraft.pytest_plugin"]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def run(block: list[ast.stmt], space: dict[str, Any]) -> None:
    """Runs a block of the page: its definitions, and then the rest, with a worker for them."""
    defined = [s for s in block if isinstance(s, DEFINITIONS)]
    rest = [s for s in block if not isinstance(s, DEFINITIONS)]
    exec(compile(ast.Module(defined, []), str(PAGE), "exec"), space)
    if not rest:
        return
    worker = taskraft.Worker(slots=4)
    worker.start()
    worker.wait_known()
    try:
        code = compile(ast.Module(rest, []), str(PAGE), "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        result = eval(code, space)
        if inspect.iscoroutine(result):
            asyncio.run(result)
    finally:
        worker.stop()
