"""Arguments of Worker that have the wrong shape."""

import argparse

import pytest

import taskraft
from taskraft.__main__ import add_arguments


@pytest.mark.parametrize("queues", ["mail", ["q1", "q2"]])
def test_queues_need_weights(queues: object) -> None:
    with pytest.raises(TypeError, match="names with weights"):
        taskraft.Worker(queues=queues)


def test_tasks_are_not_a_list() -> None:
    with pytest.raises(TypeError, match="each task as an argument"):
        taskraft.Worker([])


def test_queue_flag_is_not_a_list() -> None:
    parser = argparse.ArgumentParser(exit_on_error=False)
    add_arguments(parser)
    with pytest.raises(argparse.ArgumentError, match="repeat --queue"):
        parser.parse_args(["--queue", "mail,imports"])
