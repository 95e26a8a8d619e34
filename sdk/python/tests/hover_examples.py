"""Finds the examples in the SDK's docstrings, and runs each as a program of its own."""

import os
import re
import subprocess
import sys
import textwrap

import pytest
from places import ROOT

from taskraft import testing

PACKAGE = ROOT / "taskraft"
FRAMEWORKS = ("django", "pydantic_ai", "sqlalchemy")


def find_examples(needs_framework):
    found = []
    for file in sorted(PACKAGE.rglob("*.py")):
        name = file.relative_to(PACKAGE)
        if (name.parts[0] in FRAMEWORKS) == needs_framework:
            blocks = re.findall(r"(?ms)^ *```python\n(.*?)^ *```", file.read_text(encoding="utf-8"))
            found += [pytest.param(textwrap.dedent(code), id=f"{name}-{i}") for i, code in enumerate(blocks)]
    assert found
    return found


def run_example(code, directory):
    """Runs an example against a new master. It has to exit with status 0, and must not cause a Python warning."""
    (directory / "example.py").write_text(code, encoding="utf-8")
    with testing.Master(flags=["--raft-timing", "lan"]) as master:
        env = {**os.environ, "TASKRAFT_HTTP": master.http, "PYTHONPATH": os.pathsep.join([str(ROOT), os.environ.get("PYTHONPATH", "")])}
        done = subprocess.run([sys.executable, "-B", "example.py"], cwd=directory, env=env, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 and "Warning:" not in done.stderr, done.stderr
