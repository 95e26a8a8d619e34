"""Formats an exception as a task's error text of at most 4 KiB, including its causes, notes and group members."""

from __future__ import annotations

import os
import re
import traceback
from collections.abc import Iterator

from ..errors import Permanent, TaskFailed, WaitTimeout
from .intentions import intention_in, members
from .retry_rule import ruled_permanent

MAX_ERROR = 4 << 10  # the number of bytes of an error text that the masters store
MAX_EXCEPTIONS = 16  # the maximum number of exceptions in one error text

_SDK_DIRECTORY = os.path.dirname(os.path.dirname(__file__)) + os.sep
_LIBRARY = re.compile(r'  File "(<|[^"]*(-packages[/\\]|/lib(64)?/python3|\\Lib\\))')
# Replaces omitted frames. The text is indented like a source line, so that the masters parse the surrounding frames as
# one stack.
_GAP = "\n    [frames omitted]"


def describe(error: BaseException, plain: bool = False, size: int = MAX_ERROR) -> str:
    """Formats an exception and its related exceptions, each with its traceback, in at most `size` bytes.

    The first line describes the exception itself, because dead letters are grouped by that line. Set `plain` for
    Permanent and similar errors: their message appears without a type or traceback, and only `raise … from` adds a
    cause.
    """
    found = []
    for one in _related(error, "", {id(error)}, plain):
        found.append(one)
        if len(found) > MAX_EXCEPTIONS:
            break
    tail = "\n\nMore exceptions are in the worker's log." if found[MAX_EXCEPTIONS:] else ""
    del found[MAX_EXCEPTIONS:]
    heads = [title + _summary(e, plain and e is error) for title, e in found]
    traces = ["" if plain and e is error else _frames(e) for _, e in found]
    room = size - len(tail) - 4 * len(found)
    # Messages take priority, but a huge message must leave space for the frames.
    for_heads = room - min(sum(map(_size, traces)), room // 3)
    heads = [cut(text, most) for text, most in zip(heads, _divide_budget(heads, for_heads), strict=True)]
    shares = _divide_budget(traces, room - sum(map(_size, heads)))
    parts = []
    for head, trace, most in zip(heads, traces, shares, strict=True):
        parts += [head, _shortened(trace, most)]
    return "\n\n".join(part for part in parts if part) + tail


def headline(error: BaseException) -> str:
    """Returns the type and the first line of the message."""
    return _summary(error, False).partition("\n")[0]


def find_final_error(error: BaseException) -> BaseException | None:
    """Finds an error that a workflow cannot fix by retrying: a Permanent, a TaskFailed or a WaitTimeout.

    The search covers `error` itself and the members of exception groups. Among the causes, only a Permanent counts.
    An error that the task's definition makes permanent counts too. Returns None if there is no such error.
    """
    return _find_raised_final_error(error) or find_permanent(error)


def _find_raised_final_error(error: BaseException) -> BaseException | None:
    """Searches as find_final_error does, but without the task's retry rule, which judges a group as a whole."""
    if isinstance(error, (Permanent, TaskFailed, WaitTimeout)):
        return error
    if found := next(filter(None, map(_find_raised_final_error, members(error))), None):
        return found
    intention = intention_in(error)
    return intention if isinstance(intention, Permanent) else None


def find_permanent(error: BaseException) -> Permanent | None:
    """Returns the Permanent that rules out a retry after `error`. Returns None if there is no such exception.

    The Permanent may be `error` itself, a member of an exception group, or a cause. It counts only if it is the
    strongest match of `intention_in`. If the running task's definition makes `error` permanent, the result is a new
    Permanent with the text of `error`.
    """
    is_ruled_permanent = ruled_permanent.get()
    if is_ruled_permanent is not None and is_ruled_permanent(error):
        return Permanent(f"{type(error).__name__}: {text_of(error)}")
    intention = intention_in(error)
    return intention if isinstance(intention, Permanent) else None


def is_permanent(error: BaseException) -> bool:
    """Reports whether an error rules out a retry."""
    return find_permanent(error) is not None


def cut(text: str, most: int) -> str:
    """Truncates a text to at most `most` bytes of UTF-8."""
    return text.encode(errors="replace")[:most].decode(errors="ignore")


def _related(
    error: BaseException, title: str, seen: set[int], plain: bool = False
) -> Iterator[tuple[str, BaseException]]:
    yield title, error
    group = members(error)
    behind = [(f"Member {i + 1} of {len(group)}: ", e) for i, e in enumerate(group)]
    if error.__cause__ is not None:
        behind.append(("Caused by ", error.__cause__))
    elif error.__context__ is not None and not error.__suppress_context__ and not plain:
        behind.append(("While handling ", error.__context__))
    for why, other in behind:
        if id(other) not in seen:
            seen.add(id(other))
            yield from _related(other, why, seen)


def _summary(error: BaseException, plain: bool) -> str:
    name, text = type(error).__name__, text_of(error)
    notes = getattr(error, "__notes__", ())
    first = text if plain else f"{name}: {text}" if text else name
    return "\n".join([first, *map(text_of, notes if isinstance(notes, (list, tuple)) else ())])


def text_of(value: object) -> str:
    """Returns str(value), or a placeholder if that raises."""
    try:
        return str(value)
    except BaseException:
        return "<str() failed>"


def _frames(error: BaseException) -> str:
    frames = [f for f in traceback.extract_tb(error.__traceback__) if not _is_sdk_file(f.filename)]
    return "".join(traceback.format_list(frames)).rstrip()


def _is_sdk_file(file: str) -> bool:
    return file.startswith(_SDK_DIRECTORY)


def _size(text: str) -> int:
    return len(text.encode(errors="replace"))


def _divide_budget(texts: list[str], room: int) -> list[int]:
    """Returns a byte budget for each text.

    `room` is divided evenly, and the bytes that short texts do not need go to the longer texts.
    """
    sizes = [_size(text) for text in texts]
    for done, i in enumerate(sorted(range(len(texts)), key=sizes.__getitem__)):
        sizes[i] = min(sizes[i], room // (len(texts) - done))
        room -= sizes[i]
    return sizes


def _shortened(trace: str, most: int) -> str:
    """Drops whole frames until a traceback fits into `most` bytes.

    The application's innermost frame is dropped last, because errors are grouped by that frame.
    """
    if _size(trace) <= most:
        return trace
    frames = re.split(r'\n(?=  File ")', trace)
    outwards = range(len(frames) - 1, -1, -1)
    own = [i for i in outwards if not _LIBRARY.match(frames[i])]
    kept = []
    for i in dict.fromkeys([*own[:1], outwards[0], *own, *outwards]):
        most -= _size(frames[i]) + len(_GAP) + 1
        if most < 0:
            break
        kept.append(i)
    return "\n".join(frames[i] + _GAP * (i + 1 < len(frames) and i + 1 not in kept) for i in sorted(kept))
