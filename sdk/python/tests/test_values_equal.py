"""A value arrives equal to what was submitted, or the submit fails."""

import collections
import dataclasses
import enum
import http
import ipaddress
import pathlib
import typing
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import taskraft
from taskraft import EncodeError
from taskraft import _values as values
from taskraft._values import plain
from taskraft._values.shape import WriteOptions
from taskraft._values.shapes import shape_of
from trips import as_argument, as_result, echo_task, received, task_of

T = TypeVar("T")
UserId = NewType("UserId", int)
ID = UUID(int=7)


class Color(enum.Enum):
    RED = "red"
    PAIR = (1, 2)


class Mode(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass(frozen=True)
class Cat:
    name: str


@dataclasses.dataclass(frozen=True)
class Dog:
    name: str
    born: date


@dataclasses.dataclass(frozen=True)
class Lion(Cat):
    pride: int = 0


@dataclasses.dataclass(frozen=True)
class Robot:
    name: str


@dataclasses.dataclass
class Box(Generic[T]):  # noqa: UP046 - applications also write generic classes this way
    item: T
    more: list[T] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Purse(Box[Decimal]):
    owner: UUID | None = None


@dataclasses.dataclass
class Add:
    parts: "list[Add | Multiply | int]"  # noqa: UP037 - annotations may be quoted
    op: Literal["+"] = "+"


@dataclasses.dataclass
class Multiply:
    parts: "list[Add | Multiply | int]"  # noqa: UP037
    op: Literal["*"] = "*"


@dataclasses.dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@dataclasses.dataclass
class Tally:
    text: str
    words: Any = dataclasses.field(init=False)
    seen: int = dataclasses.field(init=False, default=0)

    def __post_init__(self):
        self.words = tuple(self.text.split())


class Order(TypedDict, total=False):
    total: Decimal
    due: date | None


class Point(NamedTuple):
    x: Decimal
    label: bytes = b""


class Money:
    def __init__(self, amount, currency="EUR"):
        self.amount, self.currency = amount, currency

    def __eq__(self, other):
        return vars(self) == vars(other)


taskraft.register_codec(Money, lambda money: money.amount, lambda amount: Money(Decimal(amount)))


def counted():
    tally = Tally("a b")
    tally.seen = 3
    return tally


@pytest.mark.parametrize("send", [as_argument, as_result])
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (list[int] | None, None),
        (dict[str, str] | None, None),
        (list[int] | None, []),
        (list[list[int] | None], [None, []]),
        (Decimal, Decimal("19.90")),
        (time, time(9, 0, 0, 5, UTC)),
        (timedelta, timedelta(days=-1, microseconds=1)),
        (timedelta, timedelta.max),
        (datetime, datetime(2026, 1, 31, 12)),
        (datetime | date, date(2026, 1, 31)),
        (float | int, 3),
        (int | bool, True),
        (pathlib.Path | str, "a//b"),
        (pathlib.Path, pathlib.Path("/a/b")),
        (ZoneInfo, ZoneInfo("Europe/Berlin")),
        (bytearray, bytearray(b"\xff")),
        (Cat | Dog, Dog("Rex", date(2020, 1, 1))),
        (list[Cat] | list[Dog], [Dog("Rex", date(2020, 1, 1))]),
        (Add | Multiply, Multiply([Add([1, Multiply([])])])),
        (dict[int, str], {1: "a"}),
        (frozendict[int, Decimal], frozendict({1: Decimal(2)})),
        (dict[tuple[int, date], Color], {(1, date(2026, 1, 31)): Color.PAIR}),
        (dict[Color, bool | None], {Color.RED: None}),
        (dict[bool | None, int], {None: 1, True: 2}),
        (dict[Cat, int], {Cat("Tom"): 1}),
        (collections.Counter[int], collections.Counter([1, 1])),
        (collections.deque[date], collections.deque([date(2026, 1, 31)])),
        (Order, {"total": Decimal("1.10"), "due": None}),
        (Point, Point(Decimal(1), b"\x00")),
        (Box[date], Box(date(2026, 1, 31), [date(2026, 2, 1)])),
        (Box[Box[Decimal]], Box(Box(Decimal(1)))),
        (Purse, Purse(Decimal(1), [Decimal(2)], ID)),
        (Tally, counted()),
        (Mode, Mode.READ | Mode.WRITE),
        (Literal[Color.RED, 1, True], True),
        (Literal[Color.RED, 1], Color.RED),
        (dict[UserId, Annotated[Decimal, ["unhashable"]]], {7: Decimal(1)}),
        (list[Money], [Money(Decimal("1.50"))]),
    ],
)
def test_arrives_equal(send, annotation, value):
    arrived = send(annotation, value)
    assert arrived == value
    assert isinstance(value, Money | list) or repr(arrived) == repr(value)


@pytest.mark.parametrize(
    ("annotation", "value", "why"),
    [
        (list[int], None, r"argument value: got None, want list\[int\]"),
        (list[int], [1, "2"], "item 1: got str, want int"),
        (Sequence[str], "ab", "got str"),
        (int, True, "got bool, want int"),
        (float, 2**53 + 1, "more digits"),
        (float, float("nan"), "JSON has no nan"),
        (str, b"ab", "got bytes, want str"),
        (bytes, "abcd", "got str, want bytes"),
        (Decimal, 0.1, "changes when it is read as Decimal"),
        (date, datetime(2026, 1, 31, 12), "got datetime, want date"),
        (time, time(9, tzinfo=ZoneInfo("Europe/Berlin")), "changes"),
        (str | UUID, ID, "UUID would arrive as str"),
        (list[int] | set[int], {1}, "set would arrive as list"),
        (Cat | Robot, Robot("R2"), "Robot would arrive as Cat"),
        (Cat, Lion("Leo", 3), "got Lion, want Cat"),
        (Cat, {"name": "Tom", "age": 3}, "Cat has no field age"),
        (Price, Price(2), "constructor of Price would change cents"),
        (dict[str, int], {1: 1}, "key 1: got int, want str"),
        (dict[int | str, int], {1: 1}, "would arrive as '1'"),
        (set, {(1, 2)}, "do not fit"),
        (Money, Money(Decimal(1), "USD"), "codec of Money"),
        (typing.SupportsInt, Decimal(1), "register_codec"),
        (Any, {"sum": Decimal(1)}, "argument value: Decimal has no form in JSON without an annotation"),
        (Any, [{"fields": {7: "a"}}], "argument value: item 0: key 'fields': key 7: it would arrive as a string"),
        (dict | None, {"a": [b"x"]}, "argument value: key 'a': item 0: this bytes would arrive as plain JSON"),
        (Any, frozendict({7: "a"}), "argument value: key 7: it would arrive as a string"),
        (list, [frozendict(a=b"x")], "argument value: item 0: key 'a': this bytes would arrive as plain JSON"),
        (list, [{1}], "argument value: item 0: this set would arrive"),
        (Any, Cat("Tom"), "this Cat would arrive"),
        (Any, object(), "argument value: object has no form in JSON"),
    ],
)
def test_submit_fails(annotation, value, why):
    with pytest.raises(EncodeError, match=why):
        echo_task(annotation).call(value)


@pytest.mark.parametrize(
    ("annotation", "value", "arrives"),
    [
        (Any, (1, {"id": ID}), [1, {"id": str(ID)}]),
        (dict[str, Any], {"a": (1, http.HTTPStatus.OK)}, {"a": [1, 200]}),
        (list[int], (1, 2), [1, 2]),
        (str, ID, str(ID)),
        (UUID, str(ID), ID),
        (Cat, {"name": "Tom"}, Cat("Tom")),
        (Color, "red", Color.RED),
        (int | http.HTTPStatus, http.HTTPStatus.OK, 200),
    ],
)
def test_the_annotation_decides_between_a_value_and_its_json_form(annotation, value, arrives):
    assert as_argument(annotation, value) == arrives


def test_time_zone_arrives_as_its_offset():
    repeated_hour = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert as_argument(datetime, repeated_hour).isoformat() == "2026-10-25T02:30:00+01:00"


def test_value_that_contains_itself():
    loop = Add([])
    loop.parts.append(loop)
    for annotation in (Add, Any):
        with pytest.raises(EncodeError):
            echo_task(annotation).call(loop)


def test_deep_union_takes_no_exponential_time():
    tree = 1
    for depth in range(40):
        tree = (Add, Multiply)[depth % 2]([tree])
    assert as_argument(Add | Multiply, tree) == tree


def test_sets_have_one_payload():
    assert echo_task(set[str]).call(set("dcba")).payload == b'{"value":["a","b","c","d"]}'


def test_call_by_name_serves_an_annotated_handler():
    call = taskraft.call("echo", {"value": [Decimal("19.90"), timedelta(hours=1), Money(Decimal(2))]})
    arguments = echo_task(tuple[Decimal, timedelta, Money]).decode_payload(call.payload, call.content_type)
    assert arguments == ((), {"value": (Decimal("19.90"), timedelta(hours=1), Money(Decimal(2)))})


def test_defaults():
    def implicit(only: list[int] = None, a_b: int = 1, ab: int = 2): ...

    def whole(count: int = 3, /): ...

    assert received(task_of(implicit), None, a_b=5) == {"only": None, "a_b": 5}
    assert task_of(whole).call().payload == b"3"


def test_wrong_result_annotation_does_not_fail_the_task():
    assert echo_task(int).encode_result("done") == b'"done"'
    with pytest.raises(EncodeError, match="would arrive as str"):
        echo_task(str | UUID).encode_result(ID)


def test_argument_that_the_worker_does_not_know(caplog):
    def old(bucket: str): ...

    def new(bucket: str, dry_run: bool = False): ...

    worker, producer = task_of(old), task_of(new)
    for task in (producer, producer.using(request_id="once")):
        call = task.call("logs", dry_run=True)
        with pytest.raises(taskraft.RetryAfter, match=r"old\(\) has no parameter dry_run"):
            worker.decode_payload(call.payload, call.content_type)
    call = producer.call("logs")
    assert worker.decode_payload(call.payload, call.content_type) == ((), {"bucket": "logs"})

    for _ in range(2):  # the struct of a Go producer may have more fields
        assert worker.decode_payload(b'{"Bucket":"logs","Owner":1}', values.CONTENT_TYPE) == ((), {"bucket": "logs"})
    assert caplog.messages == ["old() ignores fields of its payload: ['Owner']"]


ZONES = st.none() | st.integers(-1439, 1439).map(lambda minutes: timezone(timedelta(minutes=minutes)))
HASHABLE = {
    type(None): st.none(),
    bool: st.booleans(),
    int: st.integers(),
    float: st.floats(allow_nan=False, allow_infinity=False),
    str: st.text() | st.sampled_from(["1", "null", "red", "2026-01-31", "abcd", "[]", str(ID)]),
    bytes: st.binary(),
    Decimal: st.decimals(allow_nan=False),
    Fraction: st.fractions(),
    UUID: st.uuids(),
    date: st.dates(),
    time: st.times(timezones=ZONES),
    datetime: st.datetimes(timezones=ZONES),
    timedelta: st.timedeltas(),
    ipaddress.IPv6Address: st.ip_addresses(v=6),
    Color: st.sampled_from(Color),
    Cat: st.builds(Cat, st.text()),
    Dog: st.builds(Dog, st.text(), st.dates()),
    Point: st.builds(Point, st.decimals(allow_nan=False), st.binary()),
}
LEAVES = st.sampled_from(list(HASHABLE.items()))


def nested(inner):
    """Returns pairs of an annotation and a strategy for its values, around such pairs."""
    return st.one_of(
        inner.map(lambda a: (list[a[0]], st.lists(a[1], max_size=3))),
        inner.map(lambda a: (tuple[a[0], ...], st.lists(a[1], max_size=3).map(tuple))),
        inner.map(lambda a: (a[0] | None if a[0] is not type(None) else a[0], st.none() | a[1])),
        inner.map(lambda a: (Box[a[0]], st.builds(Box, a[1], st.lists(a[1], max_size=2)))),
        LEAVES.map(lambda a: (frozenset[a[0]], st.frozensets(a[1], max_size=3))),
        st.builds(lambda a, b: (tuple[a[0], b[0]], st.tuples(a[1], b[1])), inner, inner),
        st.builds(lambda k, v: (Mapping[k[0], v[0]], st.dictionaries(k[1], v[1], max_size=3)), LEAVES, inner),
    )


def with_unions(inner):
    either = st.builds(lambda a, b: (typing.Union[a[0], b[0]], a[1] | b[1]), inner, inner)  # noqa: UP007
    return either | nested(either) | nested(inner)


THOROUGH = settings(max_examples=400, deadline=None, database=None, derandomize=True, suppress_health_check=list(HealthCheck))


@THOROUGH
@given(st.recursive(LEAVES, nested, max_leaves=5), st.data())
def test_every_value_of_an_annotation_arrives(typed, data):
    annotation, value = typed[0], data.draw(typed[1])
    assert as_argument(annotation, value) == value
    assert as_result(annotation, value) == value


@THOROUGH
@given(st.recursive(LEAVES, with_unions, max_leaves=5), st.data())
def test_every_value_of_a_union_arrives_or_is_rejected(typed, data):
    annotation, value = typed[0], data.draw(typed[1])
    try:
        arrived = as_argument(annotation, value)
    except EncodeError as e:
        assert "would arrive as" in str(e)
    else:
        assert arrived == value


class Pet(pydantic.BaseModel):
    name: str
    weight: float = 1.0
    friend: Pet | None = None
    notes: Any = None


TEXT = st.sampled_from(["a", "red", "\ud800", str(ID)])
# These values may have no JSON form, or may not match their annotation.
RISKY = {
    float: st.floats(),
    str: TEXT,
    int: st.sampled_from([1, True, 1.5]),
    Any: st.sampled_from([None, "a", float("nan"), (1,), ID, Decimal(1), {1: 2}]),
    Literal[Color.RED, "red", "a"]: TEXT | st.just(Color.RED),
    set[list[int]]: st.just({(1,)}),
    dict[str, float]: st.dictionaries(TEXT | st.just(1), st.floats(), max_size=2),
    Cat | Robot | Dog: st.builds(Cat, TEXT) | st.builds(Robot, TEXT) | HASHABLE[Dog],
    Add | Multiply: st.builds(Multiply, st.lists(st.builds(Add, st.just([1]), st.sampled_from("+*")) | TEXT, max_size=2)),
    list[Pet]: st.lists(
        st.builds(Pet, name=st.just("Rex"), friend=st.none() | st.just(Pet(name="Tom")), notes=st.sampled_from([1, ID, (1,)]))
        | st.builds(Pet.model_construct, name=TEXT | st.just(1), weight=st.floats())
        | st.just({"name": "Tom"}),
        max_size=3,
    ),
}


@THOROUGH
@given(st.recursive(st.sampled_from(list(RISKY.items())) | LEAVES, with_unions, max_leaves=4), st.booleans(), st.data())
def test_quick_write_changes_neither_bytes_nor_errors(typed, argument, data):
    shape, value, how = shape_of(typed[0]), data.draw(typed[1]), WriteOptions(argument=argument)

    def outcome(encode):
        try:
            return encode()
        except ValueError as e:
            return str(e)

    assert outcome(lambda: shape.encode(value, how)) == outcome(lambda: plain.dumps(shape.write(value, how)))


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | HASHABLE[float] | HASHABLE[str],
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(["1", "name", "item", "born"]), inner),
    max_leaves=5,
)


@THOROUGH
@given(st.recursive(LEAVES, with_unions, max_leaves=5), JSON)
def test_any_payload_is_read_or_raises_value_error(typed, data):
    try:
        values.reader(typed[0])(data)
    except ValueError as e:
        assert str(e)


@pytest.mark.parametrize(("key", "text"), [(1, "1"), (1.5, "1.5"), (True, "true"), (None, "null"), (http.HTTPStatus.OK, "200")])
def test_bare_dict_loses_no_entry(key, text):
    with pytest.raises(EncodeError, match="would arrive as a string"):
        as_argument(dict, {key: "a"})
    assert as_result(dict, {key: "a"}) == {text: "a"}
    with pytest.raises(EncodeError, match="two keys"):
        as_result(dict, {key: "a", text: "b"})


def test_ranges_and_views_arrive_as_the_annotated_collection():
    assert as_argument(Sequence[int] | None, range(2)) == [0, 1]
    assert as_argument(set[UUID], {ID: 1}.keys()) == {ID}
    assert as_result(typing.Iterable[UUID], {1: ID}.values()) == [ID]


@pytest.mark.parametrize(
    ("annotation", "value", "sent", "warnings"),
    [
        (Any, {"sum": Decimal("1.50")}, b'{"sum":"1.50"}', 0),
        (dict, {ID: [Decimal(1)], date(2030, 1, 2): range(2)}, b'{"%s":["1"],"2030-01-02":[0,1]}' % str(ID).encode(), 0),
        (list[Any], [{"a": 1}.keys(), time(9)], b'[["a"],"09:00:00"]', 0),
        (dict[str, float], {"sum": Decimal("1.50")}, b'{"sum":1.5}', 0),
        (dict[str, int], {"sum": Decimal("1.50")}, b'{"sum":"1.50"}', 1),
        (str, Decimal("1.50"), b'"1.50"', 1),
    ],
)
def test_result_needs_no_annotation_that_names_its_types(annotation, value, sent, warnings, warned):
    assert echo_task(annotation).encode_result(value) == sent
    assert len(warned("does not match its annotation")) == warnings
