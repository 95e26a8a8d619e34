"""The examples in the docstrings of the Django, SQLAlchemy and Pydantic AI integrations run as they are written."""

import pytest
from hover_examples import find_examples, run_example


@pytest.mark.parametrize("code", find_examples(needs_framework=True))
def test_example(code, tmp_path, monkeypatch):
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE")  # the examples configure Django themselves
    run_example(code, tmp_path)
