"""Sends values the way a producer and a worker do, without a master."""

import taskraft
from taskraft import _values as values


def task_of(function, keys=None):
    """Returns a task that is not registered."""
    return taskraft.Task(function, function.__name__, False, {}, keys)


def echo_task(annotation):
    def echo(value):
        return value

    echo.__annotations__ = {"value": annotation, "return": annotation}
    return task_of(echo)


def received(task, *args, **kwargs):
    """Returns the keyword arguments that the worker passes to the task's function."""
    call = task.call(*args, **kwargs)
    return task.decode_payload(call.payload, call.content_type)[1]


def as_argument(annotation, value):
    return received(echo_task(annotation), value)["value"]


def as_result(annotation, value):
    task = echo_task(annotation)
    return task._read_result(values.decode(task.encode_result(value), ""))
