"""Decodes the text files that users give to the SDK, such as tokens, keys and cluster maps."""

from __future__ import annotations

import codecs
import contextlib
import os


def decode_text(data: bytes, file: str | os.PathLike[str]) -> str:
    """Returns the content of a file, without its byte order mark.

    It accepts UTF-8, and UTF-16 with a byte order mark, which Windows PowerShell writes. Any other
    encoding raises a ValueError that names the file.
    """
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    with contextlib.suppress(UnicodeDecodeError):
        text = data.decode(encoding)
        if "\0" not in text:  # UTF-32, and UTF-16 without a mark, decode to text with NUL characters
            return text
    raise ValueError(f"{file} is not UTF-8 text: save it as UTF-8")
