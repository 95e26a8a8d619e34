"""The values that ordinary programs have at hand, each with its meanings."""

import collections
import datetime
import enum
import importlib.util
import math
import pathlib
import uuid
import zoneinfo
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from typing import Any, NamedTuple

UTC = datetime.UTC
ID = uuid.UUID("12345678-1234-5678-1234-567812345678")
SOON = (datetime.datetime.now(UTC) + datetime.timedelta(days=366)).replace(microsecond=0)


class Sample(NamedTuple):
    """A value. A meaning is None if the value lacks it."""

    make: Callable[[], Any]  # a generator can be used only once
    text: str | None = None  # as a name or a key
    number: float | None = None
    seconds: float | None = None
    time: datetime.datetime | None = None
    items: tuple[int, ...] | None = None
    has_json: bool = True


class Word(str, enum.Enum):  # noqa: UP042
    MAIL = "mail"


class Choice(enum.Enum):
    MAIL = "mail"


class Level(enum.IntEnum):
    HIGH = 7


class Markup(str):
    pass


class StringProxy:
    """Passes isinstance(value, str), as Django's SimpleLazyObject and Werkzeug's LocalProxy do."""

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return str

    def __str__(self) -> str:
        return "mail"


class LazyString:
    """Stands for the class of Flask-Babel. frameworks/test_django.py has Django's."""

    __module__ = "flask_babel.speaklater"

    def __str__(self) -> str:
        return "mail"


def constant(value: Any, **meanings: Any) -> Sample:
    return Sample(lambda: value, **meanings)


def numeric(value: Any, text: str) -> Sample:
    return constant(value, text=text, number=float(value), seconds=float(value))


SAMPLES = {
    "None": constant(None),
    "True": constant(True, text="true", seconds=1),
    "int": numeric(7, "7"),
    "negative": numeric(-7, "-7"),
    "whole float": numeric(7.0, "7.0"),
    "float": numeric(7.5, "7.5"),
    "NaN": constant(math.nan, has_json=False),
    "infinity": constant(math.inf, has_json=False),
    "whole Decimal": numeric(Decimal(7), "7"),
    "Decimal": numeric(Decimal("7.50"), "7.50"),
    "Fraction": numeric(Fraction(15, 2), "15/2"),
    "IntEnum": numeric(Level.HIGH, "7"),
    "digits": numeric("7", "7"),
    "str": constant("mail", text="mail"),
    "str subclass": constant(Markup("mail"), text="mail"),
    "string enum": constant(Word.MAIL, text="mail"),
    "Enum": constant(Choice.MAIL, text="mail"),
    "lazy string": constant(LazyString(), text="mail"),
    "proxy of a string": constant(StringProxy(), text="mail"),
    "UserString": constant(collections.UserString("mail"), text="mail"),
    "surrogate": constant("mail\udcff", has_json=False),
    "bytes": constant(b"mail"),
    "Path": constant(pathlib.Path("mail"), text="mail"),
    "UUID": constant(ID, text=str(ID)),
    "date": constant(SOON.date(), text=SOON.date().isoformat()),
    "aware datetime": constant(SOON, text=SOON.isoformat(), time=SOON),
    "naive datetime": constant(SOON.astimezone().replace(tzinfo=None), text=SOON.astimezone().isoformat()[:19], time=SOON),
    "timedelta": constant(datetime.timedelta(seconds=7), seconds=7),
    "negative timedelta": constant(datetime.timedelta(seconds=-7), seconds=-7),
    "ZoneInfo": constant(zoneinfo.ZoneInfo("Europe/Berlin"), text="Europe/Berlin"),
    "set": constant({1}, items=(1,)),
    "tuple": constant((1, 2), items=(1, 2)),
    "generator": Sample(lambda: (n for n in (1, 2)), items=(1, 2), has_json=False),
    "dict": constant({Choice.MAIL: Level.HIGH}),
    "object": constant(object(), has_json=False),
}

if importlib.util.find_spec("numpy"):
    import numpy

    SAMPLES["numpy.int64"] = numeric(numpy.int64(7), "7")
    SAMPLES["numpy.float32"] = numeric(numpy.float32(7.5), "7.5")
    SAMPLES["numpy.str_"] = constant(numpy.str_("mail"), text="mail")
