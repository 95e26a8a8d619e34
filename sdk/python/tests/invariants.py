"""The mark of failures that the gate never reruns."""

from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def invariant(number: str) -> Iterator[None]:
    """Marks a failed assertion as the violation of an invariant of docs/internals/invariants.md."""
    try:
        yield
    except AssertionError as e:
        raise AssertionError(f"VIOLATION {number}: {e}") from e
