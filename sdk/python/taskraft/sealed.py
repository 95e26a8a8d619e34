"""Payloads and results that masters cannot read, in the form of Go's package sealed.

    keys = taskraft.sealed.keys("sealing.json")

    @taskraft.task(queue="mail", keys=keys)
    async def send(to: str, text: str) -> int: ...

Only this module needs the package cryptography (Debian's python3-cryptography).
"""

from __future__ import annotations

import base64
import dataclasses
import json
import os
import stat
from collections.abc import Callable
from typing import Any, Generic, TypeVar, cast

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from ._core.textfile import decode_text
from ._tasks.call import Call
from ._workflow.protocols import Assigned
from .errors import Permanent, TaskraftError

R = TypeVar("R")

CONTENT_TYPE = "application/vnd.taskraft.sealed"

_PREFIX = 5  # bytes of what Tink seals: a 1 and the key's id
_KEY_TYPE = "type.googleapis.com/google.crypto.tink.AesSivKey"
_KEY_HEAD = b"\x12\x40"  # in its protobuf message: field 2 has 64 bytes


class NotOpened(TaskraftError, ValueError):
    """A payload or result is not sealed, or was changed, or is for another queue or kind."""


class UnknownKey(NotOpened):
    """The file of keys lacks the one that sealed this."""


def keys(file: str, allow_plain: bool = False) -> Keys:
    """Reads a Tink keyset in JSON with keys for AES256_SIV, as `taskraft key sealing` writes it.

    A file that every user may read is refused. With allow_plain, payloads and results are also
    taken that are not sealed, while some programs have no keys yet.
    """
    return Keys(file, allow_plain)


class Keys:
    """Keys that seal and open. Many threads may use them."""

    def __init__(self, file: str, allow_plain: bool) -> None:
        self._file, self._allow_plain = file, allow_plain
        self._primary, self._ciphers = _read(file)

    def seal(self, call: Call[R]) -> Call[R]:
        """Returns a call with its payload sealed, as for a task that a Go program handles.

        Tasks that have keys do this by themselves.
        """
        queue = call.options.get("queue") or ""
        if call.content_type == CONTENT_TYPE:
            if not isinstance(call.read, _Result):
                return dataclasses.replace(call, read=_Result(self, queue, call.kind, call.read))
            if (call.read.keys, call.read._queue) == (self, queue):
                return call
            call = call.read.unseal(call)
        payload = self._seal(
            self._primary, "payload", queue, call.kind, call.payload, call.content_type
        )
        read = _Result(self, queue, call.kind, call.read)
        return dataclasses.replace(call, payload=payload, content_type=CONTENT_TYPE, read=read)

    def open_payload(self, attempt: Assigned) -> tuple[bytes, str]:
        """Returns what a handler gets, with its content type.

        Raises UnknownKey, after which the task runs again when somebody may have the key, and
        else Permanent.
        """
        content_type = attempt.assignment.get("content_type", "")
        try:
            return self.open("payload", attempt.queue, attempt.kind, attempt.payload, content_type)
        except UnknownKey:
            raise
        except NotOpened as e:
            raise Permanent(str(e)) from None

    def seals_results_of(self, attempt: Assigned) -> bool:
        """Reports whether the payload was sealed. With allow_plain, a submitter may have no keys."""
        return attempt.assignment.get("content_type") == CONTENT_TYPE

    def seal_result(self, attempt: Assigned, data: bytes, content_type: str) -> tuple[bytes, str]:
        """Seals a result with the key of the payload, which the submitter has."""
        if not self.seals_results_of(attempt):
            return data, content_type
        name = base64.b64decode(attempt.assignment["payload"][:8])[:_PREFIX]  # without decoding a large payload
        sealed = self._seal(name, "result", attempt.queue, attempt.kind, data, content_type)
        return sealed, CONTENT_TYPE

    def seal_signal(self, name: str, data: bytes, content_type: str) -> tuple[bytes, str]:
        """Seals the payload of a signal or a request. Its sender may not know the task's queue and kind, so it is bound to its name."""
        return self._seal(self._primary, "signal", "", name, data, content_type), CONTENT_TYPE

    def open_signal(self, name: str, data: bytes, content_type: str) -> tuple[bytes, str]:
        """Opens the payload of a signal, if it is sealed."""
        if content_type != CONTENT_TYPE:
            return data, content_type
        return self.open("signal", "", name, data, content_type)

    def _lacks_key(self, error: ValueError) -> bool:
        """Recognises UnknownKey for the modules that work without the package cryptography."""
        return isinstance(error, UnknownKey)

    def open(
        self, role: str, queue: str, kind: str, data: bytes, content_type: str
    ) -> tuple[bytes, str]:
        """Opens a "payload", "result" or "signal", and returns it with its content type."""
        if content_type != CONTENT_TYPE:
            if self._allow_plain:
                return data, content_type
            raise NotOpened(f"the {role} is not sealed")
        cipher = self._find(role, data[:_PREFIX])
        try:
            plain = cipher.decrypt(data[_PREFIX:], [_bound_to(role, queue, kind)])
        except (InvalidTag, ValueError):
            raise _damaged(role) from None
        if not plain or len(plain) <= plain[0]:
            raise _damaged(role)
        end = 1 + plain[0]
        return plain[end:], plain[1:end].decode(errors="replace")

    def _seal(
        self, name: bytes, role: str, queue: str, kind: str, data: bytes, content_type: str
    ) -> bytes:
        cipher = self._ciphers.get(name)
        if cipher is None:  # it was removed while the handler ran
            name, cipher = self._primary, self._ciphers[self._primary]
        head = content_type.encode()
        plain = bytes([len(head)]) + head + data
        sealed: bytes = cipher.encrypt(plain, [_bound_to(role, queue, kind)])
        return name + sealed

    def _find(self, role: str, name: bytes) -> AESSIV:
        """Returns the key with a prefix. The file may have got it since it was read."""
        if len(name) < _PREFIX:
            raise _damaged(role)
        why = ""
        if name not in self._ciphers:
            try:
                self._primary, self._ciphers = _read(self._file)
            except (OSError, ValueError) as e:
                why = f", and the keys cannot be read anew: {e}"
        cipher = self._ciphers.get(name)
        if cipher is None:
            id = int.from_bytes(name[1:], "big")
            raise UnknownKey(f"the {role} was sealed with a key that is not known here ({id}){why}")
        return cipher


class _Result(Generic[R]):
    """Reads the result of a sealed task: values.read_result calls decrypt first."""

    def __init__(
        self, keys: Keys, queue: str, kind: str, read: Callable[[Any], R] | None
    ) -> None:
        self.keys, self._queue, self._kind, self._read = keys, queue, kind, read

    def decrypt(self, data: bytes, content_type: str) -> tuple[bytes, str]:
        """Opens a sealed result, and returns it with its content type."""
        return self.keys.open("result", self._queue, self._kind, data, content_type)

    def unseal(self, call: Call[R]) -> Call[R]:
        """Returns the call from before it was sealed, to be sealed with other keys or for another queue."""
        payload, content_type = self.keys.open("payload", self._queue, self._kind, call.payload, call.content_type)
        return dataclasses.replace(call, payload=payload, content_type=content_type, read=self._read)

    def __call__(self, value: Any) -> R:
        return cast(R, value) if self._read is None else self._read(value)


def _damaged(role: str) -> NotOpened:
    return NotOpened(
        f"the {role} was changed since it was sealed, or sealed for another queue or kind"
    )


def _bound_to(role: str, queue: str, kind: str) -> bytes:
    """Returns the associated data. Masters write "default" into tasks that name no queue."""
    return "\0".join((role, queue or "default", kind)).encode()


def _read(file: str) -> tuple[bytes, dict[bytes, AESSIV]]:
    """Returns the prefix of the key that seals, and all ciphers by their prefixes."""
    with open(file, "rb") as f:
        mode = os.fstat(f.fileno()).st_mode
        if os.name == "posix" and stat.S_ISREG(mode) and mode & 0o006:
            may = f"every user may use the keys (mode {stat.S_IMODE(mode):04o})"
            raise ValueError(f"{file}: {may}: chmod 600 {file}")
        text = decode_text(f.read(), file)
    ciphers = {}
    try:
        keyset = json.loads(text)
        for key in keyset["key"]:
            if key["status"] != "ENABLED":
                continue
            data = base64.b64decode(key["keyData"]["value"])
            if key["keyData"]["typeUrl"] != _KEY_TYPE or key["outputPrefixType"] != "TINK":
                raise ValueError(f"key {key['keyId']} is not for AES256_SIV with Tink's prefix")
            if len(data) != 66 or not data.startswith(_KEY_HEAD):
                raise ValueError(f"key {key['keyId']} is damaged")
            ciphers[_name(key["keyId"])] = AESSIV(data[len(_KEY_HEAD) :])
        primary = _name(keyset["primaryKeyId"])
    except (AttributeError, KeyError, OverflowError, TypeError) as e:
        raise ValueError(f"{file} is no Tink keyset in JSON: {e!r}") from None
    except ValueError as e:
        raise ValueError(f"{file}: {e}") from None
    if primary not in ciphers:
        raise ValueError(f"{file}: no key is the primary one")
    return primary, ciphers


def _name(id: int) -> bytes:
    return b"\x01" + id.to_bytes(_PREFIX - 1, "big")
