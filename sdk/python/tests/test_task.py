"""Functions as tasks, without masters."""

import dataclasses
import json
from datetime import timedelta
from decimal import Decimal

import pytest

import taskraft


@dataclasses.dataclass
class Size:
    width: int


@taskraft.task(queue="images", max_attempts=5)
async def resize(size: Size, quality: int = 80) -> str:
    return f"{size.width} at {quality}"


@taskraft.task(kind="greet-somebody")
def greet(name: str, /) -> str:
    return f"Hello, {name}"


def test_spec() -> None:
    spec = resize.using(delay=timedelta(minutes=1), labels={"tenant": 7}, needs={"gpu": 1}).call(Size(8)).spec()
    assert spec == {
        "queue": "images",
        "max_attempts": 5,
        "delay": "60s",
        "labels": {"tenant": "7"},
        "needs": {"gpu": 1},
        "kind": "resize",
        "payload": "eyJzaXplIjp7IndpZHRoIjo4fX0=",  # {"size":{"width":8}}
        "content_type": "application/json; keys=exact",
    }


def test_arguments_by_place_and_name() -> None:
    for call in (resize.call(Size(8), 90), resize.call(quality=90, size=Size(8))):
        assert json.loads(call.payload) == {"size": {"width": 8}, "quality": 90}
    with pytest.raises(TypeError, match="quality"):
        resize.call(Size(8), 90, quality=90)  # type: ignore[misc]
    with pytest.raises(TypeError, match="missing"):
        resize.call()  # type: ignore[call-arg]


def test_the_only_positional_is_the_payload() -> None:
    assert greet.call("Ada").payload == b'"Ada"'
    assert greet.arguments("Ada") == (("Ada",), {})


def test_payloads_of_others() -> None:
    assert resize.arguments({"Size": {"Width": 8}, "new": 1}) == ((), {"size": Size(8)})
    for bad in ({}, {"size": 8}, [8, 9], "a"):
        with pytest.raises(ValueError):
            resize.arguments(bad)


def test_types_for_type_checkers_alone() -> None:
    @taskraft.task
    def later(what: "Nowhere") -> "Nowhere":  # type: ignore[name-defined]  # noqa: F821
        return what

    assert later.arguments({"what": 3}) == ((), {"what": 3})


def test_a_task_is_still_a_function() -> None:
    assert greet("Ada") == "Hello, Ada"
    assert greet.kind == "greet-somebody" and greet.__name__ == "greet"


@taskraft.task
def prices(currency: str, rounded: bool = False, **amounts: Decimal) -> str:
    return f"{currency} {rounded} {amounts!r}"


def test_variable_keywords_get_the_other_fields(taskraft_inline: taskraft.Client) -> None:
    assert prices.run_sync("EUR") == "EUR False {}"
    call = prices.call("EUR", tea=Decimal("1.50"), amounts=Decimal(2))
    assert call.payload == b'{"currency":"EUR","tea":"1.50","amounts":"2"}'
    assert taskraft_inline.submit_sync(call).result_sync() == "EUR False {'tea': Decimal('1.50'), 'amounts': Decimal('2')}"
    with pytest.raises(taskraft.EncodeError, match="argument tea"):
        prices.call("EUR", tea=object())  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="lacks currency"):
        prices.arguments({"tea": "1"})


def test_definitions_that_cannot_be() -> None:
    with pytest.raises(TypeError, match="needs a name"):
        taskraft.task(lambda *names: None)
    with pytest.raises(ValueError, match="two handlers: .*: pass kind= to one"):

        @taskraft.task(kind="resize")
        def other() -> None:
            ...

    with pytest.raises(TypeError, match="no option 'colour'"):
        taskraft.call("a", colour="red").spec()  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="no option 'attempts'"):
        taskraft.task(attempts=3)(lambda: None)  # type: ignore[call-overload]


@dataclasses.dataclass
class Account:
    name: str
    password: dataclasses.InitVar[str]


def test_dataclass_that_cannot_be_rebuilt():
    def greet(account: Account) -> None: ...

    with pytest.raises(taskraft.EncodeError, match="needs password, which is not a field"):
        taskraft.Task(greet, "greet", False, {}).call(Account("Ada", "secret"))


def test_an_option_of_celery_names_its_replacement() -> None:
    with pytest.raises(TypeError, match="no option 'max_retries': use max_attempts"):
        taskraft.task(max_retries=3)(lambda: None)
    for option, advice in (("args", "submit_sync"), ("kwargs", "submit_sync"), ("base", "middleware")):
        with pytest.raises(TypeError, match=f"no option '{option}': .*{advice}"):
            taskraft.task(**{option: None})(lambda: None)


@pytest.mark.parametrize(
    ("annotation", "returned", "want"),
    [(float, Decimal("1.5"), 1.5), (int, Decimal("3.0"), 3), (dict[str, float], {"total": Decimal("19.90")}, {"total": 19.9})],
)
def test_decimal_in_a_result_becomes_the_annotated_number(taskraft_inline: taskraft.Client, annotation, returned, want) -> None:
    def total():
        return returned

    total.__annotations__["return"] = annotation
    result = taskraft.task(kind="annotated-total")(total).run_sync()
    assert (result, type(result)) == (want, type(want))
