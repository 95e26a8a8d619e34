"""The code of docs/recipes, and a project in which it runs as a reader would run it."""

import importlib.util
import os
import re
import subprocess
import sys
from pathlib import Path

from places import ROOT
from services import running

FILE = re.compile(r"<!-- file: (\S+) -->\n```python\n(.*?)```", re.S)
COMMANDS = re.compile(r"<!-- tested:.*-->\n```sh\n([^`]*)```")


class Project:
    """A directory with the Python files of a recipe. commands has the page's shell blocks."""

    def __init__(self, recipe, directory, master):
        page = (ROOT.parent.parent / "docs" / "recipes" / f"{recipe}.md").read_text()
        files = FILE.findall(page)
        self.commands = COMMANDS.findall(page)
        assert (len(files), len(self.commands)) == (page.count("```python"), page.count("```sh")), "a block has no marker"
        self.directory = directory
        for name, code in files:
            self.write(name, code)
        programs = [Path(sys.executable).parent, Path(os.environ["TASKRAFT_BINARY"]).parent, os.environ["PATH"]]
        self.env = {
            "PATH": os.pathsep.join(map(str, programs)),
            "TASKRAFT_HTTP": master.http,
            "TASKRAFT_MASTERS": master._grpc,
            "DJANGO_SETTINGS_MODULE": "",
        }

    def write(self, name, code):
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(code)

    def run(self, script, **env):
        """Runs shell commands, which must succeed, and returns their standard output."""
        done = subprocess.run(["bash", "-ec", script], cwd=self.directory, env=os.environ | self.env | env, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def serve(self, command, log):
        """Runs a command during a with block, with its output in the file log."""
        return running(["bash", "-c", command], self.directory / log, self.env, self.directory)

    def load(self, name):
        """Imports a file into this process, without adding it to sys.modules."""
        spec = importlib.util.spec_from_file_location(name, self.directory / f"{name}.py")
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        return module
