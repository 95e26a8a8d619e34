"""The line by which a cluster lets a program in."""

from __future__ import annotations

import base64
import binascii
import os
import re
import stat

from .._core.textfile import decode_text

PREFIX = "tktok1_"
KEY_PREFIX = "tkkey1_"  # of what only masters need
SECRET = 32  # bytes of a token: half its secret, half the pin of the cluster
PIN = 16

MAX_FILE = 16 << 10  # bytes

_CASTAGNOLI = 0x82F63B78
_JWT = re.compile(r"e[wy][\w-]+\.[\w-]+\.[\w-]{40,}", re.ASCII)  # only its shape
_DAMAGED = "the token was damaged when it was copied: copy the whole line again"


def read_token(path: str) -> str:
    """Returns the token that a file has, unless every user of the machine may read it.

    Lines that are empty or begin with # do not count. A JWT may be world-readable, as the service
    account tokens that Kubernetes projects often are.
    """
    if path.startswith((PREFIX, KEY_PREFIX)) or _JWT.fullmatch(path.strip()):
        raise ValueError("the token file is the secret itself: want the name of a file that has it")
    with open(path, "rb") as f:
        mode = os.fstat(f.fileno()).st_mode
        data = f.read(MAX_FILE + 1)
    if len(data) > MAX_FILE:  # the limit may have cut a character in two
        raise ValueError(f"{path} has more than {MAX_FILE} bytes: want the line that taskraft token create prints")
    text = decode_text(data, path)
    lines = [line.strip() for line in text.splitlines()]
    found = [line for line in lines if line and not line.startswith("#")]
    forbidden = 0o002 if len(found) == 1 and _JWT.fullmatch(found[0]) else 0o006
    if os.name == "posix" and stat.S_ISREG(mode) and mode & forbidden:
        may = f"every user may use the token (mode {stat.S_IMODE(mode):04o})"
        raise ValueError(f"{path}: {may}: chmod 600 {path}")
    if len(found) != 1:
        has = "more than one line" if found else "no token"
        raise ValueError(f"{path} has {has}: want the line that taskraft token create prints")
    try:
        check(found[0])
    except ValueError as e:
        raise ValueError(f"{path}: {e}") from None
    return found[0]


def check(token: str) -> None:
    """Raises ValueError for what must not be sent as a token, or cannot be one."""
    if token.startswith(KEY_PREFIX):
        raise ValueError("this is the cluster key, which is for masters: want a token")
    if PREFIX in token:
        pin_of_token(token)
    elif not token.isascii() or not token.isprintable() or " " in token:
        raise ValueError(_DAMAGED)


def pin_of_token(line: str) -> bytes:
    """Returns the pin of the cluster that a token is for: it names the CA's public key."""
    if not line.startswith(PREFIX):
        raise ValueError(f"a token begins with {PREFIX}")
    text = line[len(PREFIX) :].upper()
    try:
        sealed = base64.b32decode(text + "=" * (-len(text) % 8))
    except binascii.Error:
        raise ValueError(_DAMAGED) from None
    secret, sum_ = sealed[:SECRET], sealed[SECRET:]
    if len(secret) != SECRET or crc32c(secret).to_bytes(4, "big") != sum_:
        raise ValueError(_DAMAGED)
    return secret[SECRET - PIN :]


def pin_text(pin: bytes) -> str:
    """Writes a pin as the cluster's names have it."""
    return base64.b32encode(pin).decode().lower().rstrip("=")


def crc32c(data: bytes) -> int:
    """The CRC-32 with Castagnoli's polynomial, which zlib does not have."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (_CASTAGNOLI if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF
