"""Builds the paths and query strings of the HTTP API, and iterates over paginated lists."""

from __future__ import annotations

import warnings
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any
from urllib.parse import quote, urlencode

from .._core import timeouts
from .._core.convert import to_json, to_text
from .._core.durations import Duration
from .masters import Masters


def segment(name: str, parameter: str = "name") -> str:
    """Escapes a name for use as one segment of a URL path. `parameter` names the argument in error messages."""
    if not isinstance(name, bytes):
        name = to_text(name, parameter)
    if name in ("", ".", "..", b""):
        raise ValueError(f"{parameter}: got {name!r}, want a name")
    return quote(name, safe="")


def query(**fields: Any) -> str:
    """Returns a query string with the non-empty fields. A list becomes one repeated field."""
    given = {name: value if isinstance(value, bytes) else to_json(value, name) for name, value in fields.items() if value}
    return urlencode({k: "true" if v is True else v for k, v in given.items()}, doseq=True)


async def listed[T](
    masters: Masters,
    path: str,
    key: str,
    read: Callable[[Any], T],
    timeout: Duration | None,
    fill: Callable[[dict[str, Any]], Awaitable[object]] | None = None,
    **fields: Any,
) -> AsyncIterator[T]:
    """Yields the items of all pages of a list.

    By default, the items reflect every change that was acknowledged before the call.

    `key` is the field of a page that has the items, and `read` converts each item. `fill` downloads the large values of
    an item. `timeout` applies separately to each page and to each call of `fill`.
    """
    fields = {"page_size": 200, "consistency": "LINEARIZABLE", **fields}
    first = query(**fields)
    path += "&" if "?" in path else "?"
    rest = ""
    while True:
        page = await masters.read(path + first + rest, timeout=timeout)
        if page.get("warning"):
            warnings.warn(page["warning"], stacklevel=2)
        items = page.pop(key, [])[::-1]
        while items:
            item = items.pop()  # Remove the item, so that the page does not keep its large values in memory.
            if fill is not None:
                with timeouts.timeout(timeout):
                    await fill(item)
            yield read(item)
        if not page.get("next_page_token"):
            return
        rest = "&" + query(page_token=page["next_page_token"])
