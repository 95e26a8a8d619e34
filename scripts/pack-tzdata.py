"""pack-tzdata.py FILE: writes the zones of the installed tzdata package to a zip file.

The file is not compressed and has no timestamps, so that every machine writes the same bytes.
"""

import sys
import zipfile
from importlib import resources

import tzdata


def main(path: str) -> None:
    package = resources.files(tzdata)
    files = {"+VERSION": tzdata.IANA_VERSION.encode()}
    for name in package.joinpath("zones").read_text().split():
        files[name] = package.joinpath("zoneinfo").joinpath(name).read_bytes()
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in sorted(files.items()):
            archive.writestr(zipfile.ZipInfo(name), content)


if __name__ == "__main__":
    main(sys.argv[1])
