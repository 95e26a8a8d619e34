"""Parses the sizes in a worker's options."""

import re

_SIZE = re.compile(r"(\d+(?:\.\d+)?) ?(?:([KMGT])(i?))?B?", re.IGNORECASE)


def parse_size(size: int | str) -> int:
    """Returns the bytes of a size such as "512MiB", or -1 if it is invalid."""
    found = _SIZE.fullmatch(str(size).strip())
    if found is None:
        return -1
    power = " KMGT".index((found[2] or " ").upper())
    return int(float(found[1]) * (1024 if found[3] else 1000) ** power)
