"""The keys of the encrypted tasks that this process defines, for callers that name a task without its definition."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .sealed import Keys

by_kind: dict[str, Keys] = {}
