"""A Django project for the tests, on SQLite, with a backend for each way to submit."""

import os

SECRET_KEY = "test"
INSTALLED_APPS = ["store", "taskraft.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["STORE_DATABASE"], "CONN_MAX_AGE": None}}
DATABASES["other"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["STORE_DATABASE"] + "-other"}

BACKEND = "taskraft.django.backend.TaskraftBackend"
TASKS = {
    "default": {"BACKEND": BACKEND, "QUEUES": ["default", "mail"]},
    "on_commit": {"BACKEND": BACKEND, "OPTIONS": {"SUBMIT": "on_commit"}},
    "outbox": {"BACKEND": BACKEND, "OPTIONS": {"SUBMIT": "outbox"}},
    "immediate": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}
