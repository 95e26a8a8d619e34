"""pydantic's models and types as arguments and results."""

import dataclasses
import enum
import json
import os
import subprocess
import uuid
from datetime import date, datetime
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, TypedDict, TypeVar

import pydantic
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, ConfigDict, Field, SecretStr
from pydantic.alias_generators import to_camel
from trips import as_argument, as_result, echo_task, task_of

import taskraft
from taskraft import EncodeError

T = TypeVar("T")


class Purge(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra="forbid")
    dry_run: bool = False

    @pydantic.computed_field
    def verb(self) -> str:
        return "list" if self.dry_run else "delete"


class User(BaseModel):
    user_id: int = Field(validation_alias="uid", serialization_alias="userId")


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None
    active: bool = True
    tags: list[str] = []


class Strict(BaseModel):
    model_config = ConfigDict(strict=True)
    day: date
    sums: dict[int, Decimal] = {}


class Created(BaseModel):
    kind: Literal["created"] = "created"
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


class Deleted(BaseModel):
    kind: Literal["deleted"] = "deleted"
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


class Page(BaseModel, Generic[T]):  # noqa: UP046 - applications also write generic classes this way
    items: list[T]


class Log(BaseModel):
    model_config = ConfigDict(extra="allow")
    event: Annotated[Created | Deleted, Field(discriminator="kind")]
    details: dict[str, Any] = {}


class Login(BaseModel):
    password: SecretStr


class Card(BaseModel):
    pin: pydantic.Secret[int]


class Admin(Patch):
    rights: int = 1


class Doubled(BaseModel):
    count: Annotated[int, pydantic.AfterValidator(lambda count: 2 * count)]


class Hidden(BaseModel):
    note: str = Field("", exclude=True)
    _cache: int = 0


@dataclasses.dataclass
class Job:
    purge: Purge


@pydantic.dataclasses.dataclass
class Cleanup:
    dry_run: bool = Field(False, alias="dryRun")


class Upload(BaseModel):
    data: bytes


def tagged():
    patch = Patch()
    patch.tags.append("new")
    return patch


def cached():
    hidden = Hidden()
    hidden._cache = 1
    return hidden


@pytest.mark.parametrize("send", [as_argument, as_result])
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Purge, Purge(dryRun=True)),
        (Job, Job(Purge(dryRun=True))),
        (Cleanup, Cleanup(dryRun=True)),
        (User, User(uid=7)),
        (Strict, Strict(day=date(2030, 1, 2), sums={1: Decimal("1.10")})),
        (Patch, tagged()),
        (Created | Deleted, Deleted()),
        (Patch | User, User(uid=7)),
        (Log, Log(event=Deleted(), more=1)),
        (Page[Purge], Page[Purge](items=[Purge(dryRun=True)])),
        (pydantic.RootModel[list[Patch]], pydantic.RootModel[list[Patch]]([Patch(name="Ada")])),
        (pydantic.HttpUrl, pydantic.HttpUrl("https://example.org/a")),
        (pydantic.AwareDatetime, datetime.fromisoformat("2030-01-02T03:04:05+01:00")),
        (pydantic.PositiveInt, 3),
    ],
)
def test_arrives_equal(send, annotation, value):
    assert send(annotation, value) == value


@pytest.mark.parametrize(
    ("annotation", "value", "why"),
    [
        (Login, Login(password="open"), "password: a secret is sent only in an encrypted task"),
        (SecretStr, SecretStr("open"), "a secret is sent only"),
        (Page[Card], Page[Card](items=[Card(pin=4)]), "items: 0: pin: a secret is sent only"),
        (pydantic.Secret[date], pydantic.Secret[date](date(2030, 1, 2)), "a secret is sent only"),
        (Any, Login(password="open"), "this Login would arrive as plain JSON"),
        (Log, Log(event=Created(), details={"key": SecretStr("open")}), "details: a secret"),
        (Log, Log(event=Created(), details={"sum": [Decimal(1)]}), "details: sum: 0: Decimal has no form in JSON"),
        (Log, Log(event=Created(), details={"ids": {1}}), "details: ids: this set would arrive as plain JSON"),
        (Log, Log(event=Created(), details={"names": {7: "a"}}), "details: names: key 7: it would arrive as a string"),
        (Log, Log(event=Created(), details={"user": User(uid=7)}), "details: user: this User would arrive"),
        (list[Log], [Log(event=Created(), more=b"a")], "item 0: more: this bytes would arrive"),
        (Patch, Admin(), "Admin would arrive as Patch"),
        (Page[Patch], Page[Patch](items=[Admin()]), "items: 0: Admin would arrive as Patch"),
        (Patch, User(uid=7), "got User, want Patch"),
        (Doubled, Doubled(count=1), "count: the value would change"),
        (Hidden, Hidden(note="a"), "note: the value would change"),
        (Upload, Upload(data=b"\xff"), "ser_json_bytes"),
        (Hidden, cached(), "private attributes"),
        (Strict, {"day": "open"}, "invalid Strict: day: "),
    ],
)
def test_submit_fails(annotation, value, why):
    with pytest.raises(EncodeError, match=why) as caught:
        echo_task(annotation).call(value)
    assert "open" not in str(caught.value)


@settings(deadline=None, database=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.lists(st.fixed_dictionaries({}, optional={"name": st.none() | st.text(), "active": st.booleans(), "tags": st.just([])})))
def test_unset_fields_stay_unset(changes):
    arrived = as_argument(Page[Patch], Page[Patch](items=changes))
    assert [patch.model_dump(exclude_unset=True) for patch in arrived.items] == changes


class Ledger(BaseModel):
    entries: dict[int, tuple[Decimal, Any]]


def test_any_field_converts_what_a_parameter_without_an_annotation_converts():
    ledger = Ledger(entries={7: (Decimal(1), (date(2030, 1, 2), ()))})
    assert as_argument(Ledger, ledger).entries == {7: (Decimal(1), ["2030-01-02", []])}


class Open(BaseModel):
    model_config = ConfigDict(extra="allow")


class Entry(TypedDict):
    value: Any


@dataclasses.dataclass
class Box:
    value: Any


class Parcel(BaseModel):
    entry: Entry
    box: Box


def test_extra_fields_and_nested_classes_follow_the_rule_for_any():
    day = date(2030, 1, 2)
    assert as_argument(Open, Open(day=day)) == Open(day="2030-01-02")
    assert as_argument(Parcel, Parcel(entry={"value": day}, box=Box((1,)))) == Parcel(entry={"value": "2030-01-02"}, box=Box([1]))
    for value in Open(sum=Decimal(1)), Parcel(entry={"value": Decimal(1)}, box=Box(1)), Parcel(entry={"value": 1}, box=Box(Decimal(1))):
        with pytest.raises(EncodeError, match=r"(sum|value): Decimal has no form"):
            echo_task(type(value)).call(value)


def test_any_field_of_a_result_is_converted():
    assert as_result(Log, Log(event=Created(), details={"sum": Decimal(1), "ids": {1}})).details == {"sum": "1", "ids": [1]}


def test_result_has_the_defaults_for_other_languages():
    assert json.loads(echo_task(Patch).encode_result(Patch(name="Ada"))) == {"name": "Ada", "active": True, "tags": []}


class Status(enum.Enum):
    NEW = "new"


class Ticket(BaseModel):
    model_config = ConfigDict(use_enum_values=True)
    status: Status = Status.NEW
    day: date = "2030-01-02"


class Account(BaseModel):
    active: bool = True
    password: SecretStr = SecretStr("open")
    count: Annotated[int, pydantic.AfterValidator(lambda count: 2 * count)] = 1
    limit: int = "none"
    login: Login = Login(password="open")


@dataclasses.dataclass
class Case:
    ticket: Ticket
    account: Account


def test_result_has_a_default_of_another_type_as_its_field_reads_it():
    assert json.loads(echo_task(Ticket).encode_result(Ticket())) == {"status": "new", "day": "2030-01-02"}
    assert as_result(Ticket, Ticket()) == Ticket(status="new", day=date(2030, 1, 2))


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_result_lacks_only_the_defaults_that_would_not_arrive():
    assert json.loads(echo_task(Account).encode_result(Account())) == {"active": True}
    for annotation, value in ((Page[Account], Page[Account](items=[Account()] * 2)), (Account | User, Account())):
        assert as_result(annotation, value) == value
    assert as_result(Case, Case(Ticket(), Account())).account == Account()
    with pytest.raises(EncodeError):
        as_result(Account, Account(password="open"))


def test_field_without_an_annotation_is_plain_json():
    assert as_argument(Log, Log(event=Created(), details={"days": (date(2030, 1, 2),)})).details == {"days": ["2030-01-02"]}


def test_secrets_travel_in_an_encrypted_task(tmp_path, taskraft_master):
    from taskraft import sealed

    def login(logins: list[Login]) -> Login:
        return logins[0]

    subprocess.run([os.environ["TASKRAFT_BINARY"], "key", "sealing", tmp_path / "keys"], check=True)
    task = task_of(login, sealed.keys(str(tmp_path / "keys")))
    worker = taskraft.Worker(task)
    worker.start()
    try:
        assert task.run_sync([Login(password="open")]).password.get_secret_value() == "open"
    finally:
        worker.stop()
