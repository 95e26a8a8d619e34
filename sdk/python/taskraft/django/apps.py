"""Defines the Django application, which reads the setting TASKRAFT."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

from django.apps import AppConfig
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from .._client.client import Client, use
from .._transport.settings import Settings
from ..testing import LocalClient
from . import lifecycle


class TaskraftConfig(AppConfig):
    """The application `taskraft.django`.

    It provides `manage.py taskraft_worker`, and configures the default client from the setting `TASKRAFT`.
    """

    name = "taskraft.django"
    label = "taskraft"
    verbose_name = "Taskraft"

    def ready(self) -> None:
        lifecycle.install()
        configured = _client(getattr(settings, "TASKRAFT", None) or {})
        if configured is not None:
            use(configured)


def _client(configured: Mapping[str, Any]) -> Client | None:
    """Returns the client that the setting TASKRAFT describes, or None if environment variables configure the client."""
    known = [*(field.name.upper() for field in dataclasses.fields(Settings)), "INLINE", "SUBMIT"]
    fields: dict[str, Any] = {}
    for key, value in configured.items():
        if key not in known:
            raise ImproperlyConfigured(f"TASKRAFT has no key {key!r}: want {', '.join(known)}")
        fields[key.lower()] = value
    mode = fields.pop("submit", "on_commit")
    if mode not in ("on_commit", "immediately"):
        raise ImproperlyConfigured(f"TASKRAFT: SUBMIT: got {mode!r}, want 'on_commit' or 'immediately'")
    inline = fields.pop("inline", False)
    # Reject a string such as "False" from an environment variable, which would count as true.
    if inline and not isinstance(inline, int):
        raise ImproperlyConfigured(f"TASKRAFT: INLINE: got {inline!r}, want True or False")
    if inline:
        # As with a real worker, a task's failure does not reach the submitter.
        return LocalClient(inline=True, raise_errors=False)
    if not fields:
        return None
    try:
        return Client(Settings(**fields))
    except (OSError, TypeError, ValueError) as e:
        raise ImproperlyConfigured(f"TASKRAFT: {e}") from None
