"""Fixtures of all tests, whether or not the package is installed."""

import logging
import os

import pytest

from places import ROOT

os.environ.setdefault("TASKRAFT_BINARY", str(ROOT.parent.parent / "bin" / "taskraft"))


def pytest_configure(config: pytest.Config) -> None:
    """Loads the plugin that pip would have announced."""
    if not config.pluginmanager.has_plugin("taskraft"):
        from taskraft import pytest_plugin

        config.pluginmanager.register(pytest_plugin, "taskraft")


@pytest.fixture
def warned(caplog: pytest.LogCaptureFixture):
    """Returns a function that lists the SDK's warnings with a text. Warnings of earlier tests do not suppress them."""
    from taskraft._core import notices

    notices._logged.clear()

    def find(text: str) -> list[str]:
        messages = [r.getMessage() for r in caplog.records if r.name == "taskraft" and r.levelno == logging.WARNING]
        return [message for message in messages if text in message]

    return find
