"""Defines the codecs of the types that are sent as text, and stores the codecs that applications register."""

from __future__ import annotations

import base64
import datetime
import decimal
import fractions
import ipaddress
import pathlib
import re
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Any, NamedTuple


class Codec(NamedTuple):
    """A pair of functions that convert an instance to a JSON value and back."""

    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


def _write_bytes(value: bytes) -> str:
    return base64.b64encode(value).decode()


def _read_bytes(text: str) -> bytes:
    return base64.b64decode(text, validate=True)


def _iso(text: str) -> str:
    """Rewrites the lowercase z that RFC 3339 allows, which Python does not parse."""
    return text.replace("z", "Z")


def _write_duration(value: datetime.timedelta) -> str:
    """Returns an ISO 8601 duration, such as P1DT30.5S."""
    sign, value = ("-", -value) if value.days < 0 else ("", value)
    seconds = f"{value.seconds}.{value.microseconds:06}".rstrip("0").rstrip(".")
    return f"{sign}P{value.days}DT{seconds}S"


_DURATION = re.compile(
    r"(-?)P(?=.)(?:(\d+)W)?(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d+))?S)?)?"
)


def _read_duration(text: str) -> datetime.timedelta:
    match = _DURATION.fullmatch(text)
    if match is None:
        raise ValueError("want an ISO 8601 duration, such as P1DT30S")
    sign, *counts, fraction = match.groups("0")
    units = dict(zip(("weeks", "days", "hours", "minutes", "seconds"), map(int, counts), strict=True))
    value = datetime.timedelta(**units, microseconds=int(f"{fraction[:6]:0<6}"))
    return -value if sign else value


# The types that can be sent without an annotation. Without an annotation, they arrive as text.
PLAIN: dict[type, Codec] = {
    bytes: Codec(_write_bytes, _read_bytes),
    bytearray: Codec(_write_bytes, lambda text: bytearray(_read_bytes(text))),
    datetime.datetime: Codec(
        datetime.datetime.isoformat, lambda text: datetime.datetime.fromisoformat(_iso(text))
    ),
    datetime.date: Codec(lambda value: value.isoformat(), datetime.date.fromisoformat),
    uuid.UUID: Codec(str, uuid.UUID),
}

# The types that can be a task's argument or result only if an annotation names them.
ANNOTATED: dict[type, Codec] = {
    datetime.time: Codec(
        datetime.time.isoformat, lambda text: datetime.time.fromisoformat(_iso(text))
    ),
    datetime.timedelta: Codec(_write_duration, _read_duration),
    **{
        cls: Codec(str, cls)
        for cls in (
            complex,
            decimal.Decimal,
            fractions.Fraction,
            ipaddress.IPv4Address,
            ipaddress.IPv4Interface,
            ipaddress.IPv4Network,
            ipaddress.IPv6Address,
            ipaddress.IPv6Interface,
            ipaddress.IPv6Network,
            pathlib.Path,
            pathlib.PurePath,
            pathlib.PurePosixPath,
            pathlib.PureWindowsPath,
            zoneinfo.ZoneInfo,
        )
    },
}

registered: dict[type, Codec] = {}
