"""Annotations that are strings, evaluated late, or defined only for type checkers."""

import importlib
import sys
from datetime import date
from decimal import Decimal

import pytest
from trips import received, task_of

from taskraft import EncodeError

TYPES = """
import dataclasses
import annotated_tasks  # the cycle that TYPE_CHECKING avoids

@dataclasses.dataclass
class Item:
    name: str
"""
TASKS = """
import dataclasses, datetime, typing
from datetime import date

if typing.TYPE_CHECKING:
    from collections.abc import Sequence
    from decimal import Decimal as Amount
    from _typeshed import StrPath
    from annotated_types_of_app import Item
    Sums = dict[int, Amount]

@dataclasses.dataclass
class Line:
    item: Item
    date: date | None = None
    path: StrPath = ""

class Row(typing.TypedDict):
    amount: Amount

def order(lines: Sequence[Line], sums: Sums, row: Row, day: datetime.date, paths: list[StrPath]) -> Amount: ...
"""
NEW_SYNTAX = """
import dataclasses, typing
from decimal import Decimal

type Tree[T] = T | list[Tree[T]]

@dataclasses.dataclass
class Pair[A, B]:
    a: A
    b: list[B]

class Row[T](typing.TypedDict):
    value: typing.NotRequired[T]

def walk[N: Decimal](tree: Tree[Decimal], pair: Pair[Decimal, bytes], row: Row[Decimal], n: N): ...
"""
LAZY_IMPORTS = """
lazy import datetime
lazy from annotated_types_of_app import Item

def order(items: list[Item], day: datetime.date): ...
"""
HEADS = ["from __future__ import annotations\n", ""]


@pytest.fixture
def load(tmp_path, monkeypatch):
    def load(source):
        (tmp_path / "annotated_tasks.py").write_text(source)
        (tmp_path / "annotated_types_of_app.py").write_text(TYPES)
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("annotated_tasks")

    yield load
    for name in ("annotated_tasks", "annotated_types_of_app"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize("head", HEADS)
def test_names_under_type_checking(load, head):
    module = load(head + TASKS)
    task = task_of(module.order)
    assert "annotated_types_of_app" not in sys.modules
    item = importlib.import_module("annotated_types_of_app").Item("tea")
    arguments = {
        "lines": [module.Line(item, date(2026, 1, 31), "/a")],
        "sums": {1: Decimal("1.10")},
        "row": {"amount": Decimal(2)},
        "day": date(2026, 2, 1),
        "paths": ["/b"],
    }
    assert received(task, **arguments) == arguments
    assert task._read_result("19.90") == Decimal("19.90")
    assert not hasattr(module, "Amount")
    with pytest.raises(EncodeError, match="argument paths: item 0: bytes cannot be sent as StrPath"):
        task.call(**{**arguments, "paths": [b"/b"]})


@pytest.mark.parametrize("head", HEADS)
def test_lazy_imports(load, head):
    task = task_of(load(head + LAZY_IMPORTS).order)
    arguments = {"items": [importlib.import_module("annotated_types_of_app").Item("tea")], "day": date(2026, 2, 1)}
    assert received(task, **arguments) == arguments


@pytest.mark.parametrize("head", HEADS)
def test_type_statements_and_parameters(load, head):
    module = load(head + NEW_SYNTAX)
    one = Decimal(1)
    arguments = {"tree": [one, [[one]]], "pair": module.Pair(one, [b"\xff"]), "row": {"value": one}, "n": one}
    assert received(task_of(module.walk), **arguments) == arguments
