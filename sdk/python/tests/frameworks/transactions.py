"""The transaction that Django's TestCase puts around a test."""

import contextlib

from django.test import TestCase


@contextlib.contextmanager
def like_a_test_case():
    class Case(TestCase):
        databases = frozenset({"default", "other"})

    atomics = Case._enter_atomics()
    try:
        yield
    finally:
        Case._rollback_atomics(atomics)
