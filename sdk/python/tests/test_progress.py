"""Progress and output never harm a task, and stay valid for masters that correct nothing."""

import datetime
import math
from decimal import Decimal

import pytest

import taskraft
from taskraft._worker import Attempt


def reported(attempt):
    return {field: value for field, value in attempt.live.news().items() if field not in ("task", "fence")}


@pytest.fixture
def attempt():
    return Attempt({"task": "1", "fence": "1"})


@pytest.mark.parametrize(
    ("done", "total", "fields"),
    [
        (1, 4, {"fraction": 0.25, "done": "1", "total": "4"}),
        (Decimal(1), 4.0, {"fraction": 0.25, "done": "1", "total": "4"}),
        (0, 0, {"fraction": 0, "done": "0", "total": "0"}),
        (4, 3, {"fraction": 1, "done": "4", "total": "4"}),
        (-1, 3, {"fraction": 0, "done": "0", "total": "3"}),
        (0.5, 12.5, {"fraction": 0.04}),
        (2**64, 2**65, {"fraction": 0.5}),
        (datetime.timedelta(seconds=0.5), datetime.timedelta(seconds=2), {"fraction": 0.25}),
    ],
)
def test_counts(attempt, done, total, fields):
    attempt.progress_of(done, total)
    assert reported(attempt) == {**fields, "message": ""}


@pytest.mark.parametrize(("given", "sent"), [(Decimal("0.5"), 0.5), (1.0000001, 1), (math.inf, 1), (-0.1, 0)])
def test_fraction_is_clamped(attempt, given, sent):
    attempt.progress(given)
    assert reported(attempt)["fraction"] == sent


@pytest.mark.parametrize(("given", "sent"), [("Zürich 7", "Zürich 7"), ("a\tb\udcff", "a b "), ("é" * 300, "é" * 128)])
def test_message_is_printable_and_short(attempt, given, sent):
    attempt.progress(0.5, given)
    assert reported(attempt)["message"] == sent


def test_invalid_numbers_are_ignored_with_one_warning(attempt, warned):
    attempt.progress(0.5)
    for _ in range(3):
        attempt.progress(math.nan)
        attempt.progress_of(7, None, ValueError("row\n7" + "é" * 200))
    assert reported(attempt) == {"fraction": 0.5, "message": "row 7" + "é" * 125}
    assert len(warned("ignoring")) == 2


class Local:
    def __reduce__(self):
        raise TypeError("cannot be pickled")

    def __str__(self):
        return "local"


@taskraft.task(process=True, max_attempts=1)
def reports_objects_from_a_process() -> None:
    taskraft.attempt().progress(Decimal("0.5"), Local())
    for output in (Local(), 7, "\udcff"):
        taskraft.attempt().write(output)


def test_pool_process_converts_before_it_sends(taskraft_master):
    task = reports_objects_from_a_process.submit_sync()
    task.result_sync(60)
    assert b"".join(chunk.data for chunk in task.output_sync()) == b"local7\\udcff"


def test_attempt_is_a_file_for_print(attempt, monkeypatch):
    written = []
    monkeypatch.setattr(attempt, "_write", lambda data, stderr: written.append(data))
    print("row 1", file=attempt, flush=True)
    assert b"".join(written) == b"row 1\n"


@taskraft.task(max_attempts=1)
def fails_after_some_rows() -> None:
    for row in range(1, 81):
        taskraft.attempt().progress_of(row, 100, "importing")
    raise ValueError("bad row")


def test_failed_attempt_keeps_its_last_progress(taskraft_master):
    task = fails_after_some_rows.submit_sync()
    with pytest.raises(taskraft.TaskDead):
        task.result_sync(60)
    progress = task.record_sync().ended[0].progress
    assert (progress.done, progress.total, progress.message) == (80, 100, "importing")
