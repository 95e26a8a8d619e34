"""This SDK and the released SDKs read each other's payloads and results, through a real master."""

import os
import subprocess
import sys

import pytest
from places import ROOT

JOBS = """
import dataclasses, datetime, enum, typing, uuid
import pydantic, taskraft

class Color(enum.Enum):
    RED = "red"

@dataclasses.dataclass
class Size:
    width: int
    tags: list[str]

class Point(typing.NamedTuple):
    x: int

class User(pydantic.BaseModel):
    name: str
    born: datetime.date | None = None
    active: bool = True

class Purge(pydantic.BaseModel):
    dry_run: bool = pydantic.Field(False, alias="dryRun")

@dataclasses.dataclass
class Everything:
    size: Size | None
    data: bytes
    at: datetime.datetime
    id: uuid.UUID
    colors: set[Color]
    pairs: dict[str, tuple[int, float]]
    users: list[User]
    anything: typing.Any

VALUE = Everything(
    Size(1, ["é"]), b"\\xff", datetime.datetime(2026, 1, 31, tzinfo=datetime.timezone.utc), uuid.UUID(int=7),
    {Color.RED}, {"a": (1, 2.5)}, [User(name="Ada")], {"a": [None]},
)

@taskraft.task(queue="versions")
def echo(value: Everything, purge: Purge, point: Point, extra: int = 0) -> Everything:
    assert (value, purge.dry_run, list(point), extra) == (VALUE, True, [3], 4)
    return value

@taskraft.task(queue="versions")
def once(name: str) -> str:
    return name
"""
PRODUCER = """
import sys
from jobs import *
assert echo.using(max_attempts=1).submit_sync(VALUE, Purge(dryRun=True), Point(3), extra=4).result_sync(60) == VALUE
print(once.using(request_id=sys.argv[1]).submit_sync("a").id)
"""


def released(*arguments):
    script = ROOT.parent.parent / "scripts" / "released.sh"
    return subprocess.run([script, *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout.split()


def test_payloads_between_versions(tmp_path, taskraft_master):
    trees = [released("--tree", commit)[0] for commit in released("--list")]
    sdks = [sdk for tree in trees if os.path.isdir(sdk := f"{tree}/sdk/python")]
    if not sdks:
        pytest.skip("this clone lacks the released commits")
    (tmp_path / "jobs.py").write_text(JOBS)

    def python(sdk, *arguments):
        env = {**os.environ, "PYTHONPATH": str(sdk), "TASKRAFT_HTTP": taskraft_master.http}
        return subprocess.Popen([sys.executable, "-B", *arguments], cwd=tmp_path, env=env, stdout=subprocess.PIPE, text=True)

    for old in sdks:
        ids = set()
        # The payloads of every release may be stored, but only the newest release's workers may still be running.
        for producer_sdk, worker_sdk in ((old, ROOT), (ROOT, old if old == sdks[-1] else ROOT)):
            with python(worker_sdk, "-m", "taskraft", "jobs") as worker:
                try:
                    producer = python(producer_sdk, "-c", PRODUCER, os.path.basename(old.removesuffix("/sdk/python")))
                    ids.add(producer.communicate()[0])
                    assert producer.returncode == 0
                finally:
                    worker.terminate()
        assert len(ids) == 1, "an idempotency key names the same task in both versions"
