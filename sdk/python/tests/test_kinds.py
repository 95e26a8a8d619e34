"""The statistics of kinds."""

import asyncio
import datetime

import pytest

import taskraft


@taskraft.task(queue="kinds", kind="kinds.divide", max_attempts=1)
def divide(n: int) -> float:
    return 1 / n


def test_kinds_counts_attempts(taskraft_master):
    client = taskraft_master.client
    for n in (1, 2, 0):
        divide.submit_sync(n).wait_sync()
    report = client.kinds_sync(queue="kinds", window=datetime.timedelta(minutes=5))
    (kind,) = report.kinds
    assert (kind.kind, kind.attempts, kind.succeeded, kind.failures, kind.share) == ("kinds.divide", 3, 2, 1, 1)
    assert kind.run.p50 <= kind.run.max <= kind.run_time and kind.rate > 0
    assert report.window == datetime.timedelta(minutes=5) and report.covered > datetime.timedelta(0)
    assert "kinds.divide" in [k.kind for k in asyncio.run(client.kinds()).kinds]
    with pytest.raises(taskraft.Refused, match="window"):
        client.kinds_sync(window=0)
