"""The examples in the docstrings run as they are written."""

import pytest
from hover_examples import find_examples, run_example


@pytest.mark.parametrize("code", find_examples(needs_framework=False))
def test_example(code, tmp_path):
    run_example(code, tmp_path)
