"""Copies an exception, so that each task that raises it has its own object."""

from __future__ import annotations

import contextlib
import types

from ..._values.tracebacks import text_of

_UNSET = object()


def own_error(error: Exception) -> Exception:
    """Returns a copy of an exception for one task, or the exception itself if it cannot be copied.

    Each raise adds the raiser's frames to an exception, so a shared object would show every task the frames and the
    notes of the tasks before it.
    """
    try:
        copy = _copy(error)
    except Exception:  # such as a class of an extension module, with a constructor of its own
        return error
    return copy if text_of(copy) == text_of(error) else error


def _copy(error: Exception) -> Exception:
    """Copies an exception without calling __init__, whose parameters need not match args."""
    cls = type(error)
    copy = cls.__new__(cls, *error.args)
    copy.args = error.args
    copy.__traceback__ = error.__traceback__
    copy.__context__ = error.__context__
    copy.__cause__ = error.__cause__
    vars(copy).update(vars(error))
    if isinstance(notes := vars(error).get("__notes__"), list):
        vars(copy)["__notes__"] = notes.copy()
    # Copy the slots, and the fields of built-in classes, such as errno and __suppress_context__.
    for base in cls.__mro__:
        for name, field in vars(base).items():
            if not isinstance(field, types.MemberDescriptorType):
                continue
            value = getattr(error, name, _UNSET)
            if value is not _UNSET and value is not getattr(copy, name, _UNSET):
                with contextlib.suppress(AttributeError):  # a read-only field, which __new__ has set
                    field.__set__(copy, value)
    return copy
