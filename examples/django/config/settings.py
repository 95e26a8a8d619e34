"""The database comes from PGHOST, PGUSER and so on, and the masters come from TASKRAFT_HTTP."""

import os

SECRET_KEY = "only for this example"
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
ROOT_URLCONF = "config.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": os.environ.get("PGDATABASE", "shop"),
        "CONN_MAX_AGE": int(os.environ.get("CONN_MAX_AGE", "60")),  # set it to 0 under ASGI
        "CONN_HEALTH_CHECKS": True,
    }
}

INSTALLED_APPS = ["shop", "taskraft.django"]

TASKS = {
    "default": {
        "BACKEND": "taskraft.django.backend.TaskraftBackend",
        "QUEUES": ["default", "mail"],
    }
}
