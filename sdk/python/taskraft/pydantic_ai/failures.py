"""Decides whether a failed step of an agent is retried, and rebuilds its error for the handler after the last try."""

from __future__ import annotations

import contextlib
import re
from typing import Any

from pydantic_ai import durable_exec, exceptions

from .._core.durations import to_seconds
from .._workflow.history import Json
from .._workflow.step_runner import StepPolicy
from ..errors import Permanent, RetryAfter, StepFailed
from . import objects

# The attribute in which the library stores the partial response on an error that has interrupted a stream.
PARTIAL_RESPONSE = "_pydantic_ai_streamed_before_failing"

_MODEL_ERROR = re.compile(r"(?:ModelAPIError: )?(\w+) from model (.*?)(?: with status (\d+))?: (.*)", re.DOTALL)


def classify(error: Exception, policy: StepPolicy) -> Exception:
    """Decides whether a failed step of an agent is retried, and returns the error that the step should raise.

    A Permanent ends the retries, and a RetryAfter sets the delay. Any other error causes a normal retry.
    """
    final = durable_exec.is_non_retryable(error)
    if not isinstance(error, exceptions.ModelAPIError):
        return Permanent(f"{type(error).__name__}: {error}") if final else error
    text = f"{type(error).__name__} from model {error.model_name}"
    if isinstance(error, exceptions.ModelHTTPError):
        text += f" with status {error.status_code}: {error.body}"
    else:
        text += f": {error}"
    if final or isinstance(error, exceptions.ModelRequestRejectedError):
        return Permanent(text)
    delay = durable_exec.model_error_retry_after(error, maximum=to_seconds(policy.backoff[1]))
    failure: Exception = exceptions.ModelAPIError(error.model_name, text) if delay is None else RetryAfter(delay, text)
    return failure


def rebuild(failure: StepFailed, notes: Json) -> Exception | None:
    """Rebuilds the original error of a failed step from `notes`, the metadata that the step has recorded.

    Returns None if the error cannot be rebuilt.

    The rebuilt error also inherits from StepFailed, or from Permanent for a model's error, because another attempt of
    the task would only replay the same failure.
    """
    encoded = notes.get("error")
    if encoded is None and (found := _MODEL_ERROR.fullmatch(failure.error)):
        encoded = objects.encode(_to_model_error(*found.groups()))
    if encoded is None:
        return None
    try:
        kind = objects.find_class(encoded["class"])
        if issubclass(kind, (RetryAfter, StepFailed)):
            return None
        base = Permanent if issubclass(kind, exceptions.ModelAPIError) else StepFailed
        error = objects.build_error(type(kind.__name__, (kind, base), {}), encoded["state"])
        str(error)  # Check that __str__ works, because it may need a field that was not recorded.
        if notes.get("partial"):
            setattr(error, PARTIAL_RESPONSE, objects.decode(notes["partial"]))
    except Exception:  # the class no longer exists, is a base of StepFailed, or cannot be subclassed
        return None
    vars(error).setdefault("step", failure.step)
    vars(error).setdefault("error", failure.error)
    return error


def _to_model_error(kind: str, model: str, status: str | None, message: str) -> exceptions.ModelAPIError:
    """Rebuilds a model's error from the text that earlier SDKs have recorded."""
    category: Any = getattr(exceptions, kind, None)
    if status:
        with contextlib.suppress(KeyError, TypeError, ValueError):  # `kind` may not name a category of HTTP errors.
            return exceptions.ModelHTTPError.for_category(category, status_code=int(status), model_name=model, body=message)
        return exceptions.ModelHTTPError(int(status), model, message)
    with contextlib.suppress(TypeError):  # the class is unknown, or needs more arguments
        if issubclass(category, exceptions.ModelAPIError):
            error: exceptions.ModelAPIError = category(model_name=model, message=message)
            return error
    return exceptions.ModelAPIError(model, message)
