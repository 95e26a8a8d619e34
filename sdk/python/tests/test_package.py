"""The distribution, as pip builds and installs it."""

import email
import re
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import httptools
from places import ROOT

import taskraft


def build(source, target, into):
    command = [sys.executable, "-B", "-m", "hatchling", "build", "-t", target, "-d", str(into)]
    subprocess.run(command, cwd=source, check=True, capture_output=True)
    (built,) = into.iterdir()
    return built


def test_wheel_has_the_package_and_its_metadata(tmp_path):
    with zipfile.ZipFile(build(ROOT, "wheel", tmp_path)) as wheel:
        info = f"taskraft-{taskraft.__version__}.dist-info"
        metadata = email.message_from_bytes(wheel.read(f"{info}/METADATA"))
        assert wheel.read(f"{info}/licenses/LICENSE") == (ROOT.parent.parent / "LICENSE").read_bytes()
        assert b"taskraft.pytest_plugin" in wheel.read(f"{info}/entry_points.txt")
        files = {name for name in wheel.namelist() if not name.startswith(info)}
    sources = {str(path.relative_to(ROOT)) for path in ROOT.glob("taskraft/**/*.py")}
    assert files == sources | {"taskraft/py.typed"}
    assert metadata["License-Expression"] == "MIT"
    required = [requirement for requirement in metadata.get_all("Requires-Dist") if "extra ==" not in requirement]
    oldest = re.findall(r"(?m)^(httptools|websockets)==(\S+)", (ROOT.parent.parent / "tools/oldest/requirements.txt").read_text())
    assert required == [f"{name}>={version}" for name, version in oldest]


def test_source_archive_builds_the_same_wheel(tmp_path):
    with tarfile.open(build(ROOT, "sdist", tmp_path / "sdist")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path / "source")
    (source,) = (tmp_path / "source").iterdir()
    assert build(source, "wheel", tmp_path / "a").read_bytes() == build(ROOT, "wheel", tmp_path / "b").read_bytes()


def test_the_import_needs_only_httptools(tmp_path):
    """Option -S hides the installed packages. websockets is imported with the first stream."""
    (tmp_path / "httptools").symlink_to(Path(httptools.__file__).parent)
    command = [sys.executable, "-B", "-S", "-c", "import taskraft, taskraft.testing"]
    subprocess.run(command, cwd=ROOT, env={"PYTHONPATH": str(tmp_path)}, check=True)
