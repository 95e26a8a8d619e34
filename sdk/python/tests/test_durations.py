"""Durations as text, in the grammar of the CLI."""

import datetime

import pytest

import taskraft
from taskraft._core.durations import to_seconds
from taskraft._tasks.changes import to_changes


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("30s", 30), ("1h30m", 5400), ("72h", 259200), (" 1d 12H ", 129600), ("2 weeks", 1209600), ("1.5min", 90), ("250ms", 0.25), ("7", 7)],
)
def test_text_has_numbers_with_units(text: str, seconds: float) -> None:
    assert to_seconds(text) == seconds


@pytest.mark.parametrize("wrong", ["", "s", "1M", "1h30", "-5s", "5 parsecs", "1,5h", "nan", "٣s", [30], datetime.date(2030, 1, 1)])
def test_the_error_names_the_option(wrong: str) -> None:
    with pytest.raises((TypeError, ValueError), match=r'^retain: got .*such as "90s"'):
        taskraft.call("kind", retain=wrong).spec()


def test_options_take_text() -> None:
    spec = taskraft.call("kind", timeout="30s", delay="1h30m", backoff=("1s", "10m")).spec()
    assert (spec["timeout"], spec["delay"], spec["backoff"]) == ("30s", "5400s", {"base": "1s", "max": "600s"})
    assert to_changes({"task_timeout": "2m"}) == {"timeout": "120s"}
    assert taskraft.Snooze("5m").seconds == taskraft.RetryAfter("300").seconds == 300


def test_one_duration_is_no_backoff() -> None:
    with pytest.raises(TypeError, match=r"^backoff: got '15s'"):
        taskraft.call("kind", backoff="15s").spec()
    with pytest.raises(TypeError, match=r"^backoff: got '15s'"):
        taskraft.StepPolicy(backoff="15s")


@taskraft.task
async def patient_in_words() -> str:
    await taskraft.sleep("nap", "10ms")
    await taskraft.StepPolicy(backoff=("1s", "1m"), timeout="1m").step("work", lambda: None)
    try:
        return str(await taskraft.wait_signal("never", timeout="10ms"))
    except TimeoutError:
        return "late"


def test_waits_clients_and_queues_take_text(taskraft_master) -> None:
    assert patient_in_words.submit_sync().result_sync("1m") == "late"
    client = taskraft.Client(taskraft_master.client.settings, patience="1m")
    assert len(list(client.tasks_sync(since="1h", timeout="30s"))) == 1
    taskraft.Worker(drain_timeout="1m", kill_grace="500ms")
    with pytest.raises(ValueError, match=r"^timeout: got 'soon'"):
        client.task(1).record_sync(timeout="soon")
