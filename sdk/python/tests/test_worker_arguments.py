"""Arguments of Worker that have the wrong shape."""

import pytest

import taskraft


@pytest.mark.parametrize("queues", ["mail", ["q1", "q2"]])
def test_queues_need_weights(queues: object) -> None:
    with pytest.raises(TypeError, match="names with weights"):
        taskraft.Worker(queues=queues)


def test_tasks_are_not_a_list() -> None:
    with pytest.raises(TypeError, match="each task as an argument"):
        taskraft.Worker([])
