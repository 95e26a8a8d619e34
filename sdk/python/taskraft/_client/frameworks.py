"""Detects whether the application uses Django, SQLAlchemy or Sentry, and integrates with them automatically."""

from __future__ import annotations

import importlib
import os
import sys
from typing import Any


def import_module(name: str) -> None:
    """Imports a module that defines tasks, and sets Django up if the import needs Django's app registry.

    The import is tried first, because the module may prepare the environment and call django.setup() itself.
    """
    try:
        importlib.import_module(name)
    except Exception as e:
        exceptions = sys.modules.get("django.core.exceptions")
        if exceptions is None or not isinstance(e, exceptions.AppRegistryNotReady):
            raise
    else:
        return
    importlib.import_module("django").setup()
    importlib.import_module(name)


def prepare() -> None:
    """Installs the integrations of the libraries that the application has imported."""
    if "sentry_sdk" in sys.modules:
        importlib.import_module("taskraft.sentry").install()
    if "sqlalchemy" in sys.modules and not sys.modules["sqlalchemy"].__version__.startswith("1."):
        importlib.import_module("taskraft.sqlalchemy").install()
    if django_settings() is not None:
        importlib.import_module("taskraft.django.lifecycle").install()


def django_settings() -> Any:
    """Returns Django's settings, or None if the application has none."""
    conf = sys.modules.get("django.conf")
    if conf is not None and (conf.settings.configured or os.environ.get("DJANGO_SETTINGS_MODULE")):
        return conf.settings
    return None


def django_commits() -> Any:
    """Returns the module taskraft.django.commit, or None if Django's database layer is not in use."""
    if "django.db" not in sys.modules or not sys.modules["django.conf"].settings.configured:
        return None
    return importlib.import_module("taskraft.django.commit")
