"""Tasks and results that retention has removed, or would remove."""

import pytest

import taskraft


@taskraft.task(queue="archive")
def shout(text: str) -> str:
    return text.upper()


@pytest.fixture
def client(taskraft_master):
    return taskraft_master.client


def test_archived_tasks_are_found_retried_and_deleted(client):
    client.update_queue_sync("archive", retain_count=0, archive="all")
    task = shout.using(delay=3600).submit_sync("ada@example.org")
    task.cancel_sync()
    assert task.record_sync().archived
    assert [t.id for t in client.tasks_sync(text="ADA@", archived=True)] == [task.id]
    assert task.retry_sync(keep_start=False).id == task.id
    assert client.task(task.id).result_sync() == "ADA@EXAMPLE.ORG"
    task.delete_sync()
    assert list(client.tasks_sync(text="ada@")) == []


def test_large_values_are_archived(client):
    client.update_queue_sync("archive", retain_count=0, archive="all")
    task = shout.using(delay=3600).submit_sync("a" * 700_000)
    task.cancel_sync()
    task.retry_sync(keep_start=False)
    assert client.task(task.id).result_sync() == "A" * 700_000
    assert task.record_sync().archived


@pytest.mark.parametrize(("archive", "keep"), [("all", None), ("none", 3600)])
def test_a_batch_has_every_result(client, archive, keep):
    client.update_queue_sync("archive", retain_count=0, archive=archive)
    batch = client.batch_sync([shout.call(c) for c in "abcdef"], keep_results=keep)
    batch.wait_sync()
    assert sorted(end.get() for end in batch.results_sync()) == list("ABCDEF")
