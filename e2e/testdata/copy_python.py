"""copy_python.py DIR: copies this interpreter, its standard library and the Python SDK's libraries into DIR.

The machines of the end-to-end tests cannot see the home directory, where these are often installed.
"""

import shutil
import sys
import sysconfig
from pathlib import Path

import httptools
import websockets

target = Path(sys.argv[1])
stdlib = Path(sysconfig.get_path("stdlib"))
copied_stdlib = target / "lib" / stdlib.name
shutil.copytree(stdlib, copied_stdlib, ignore=shutil.ignore_patterns("test", "site-packages", "config-*", "__pycache__"))
for library in (httptools, websockets):
    shutil.copytree(library.__path__[0], copied_stdlib / library.__name__)
for shared_object in stdlib.parent.glob("*.so*"):
    shutil.copy(shared_object, target / "lib", follow_symlinks=False)
(target / "bin").mkdir()
shutil.copy(Path(sys.executable).resolve(), target / "bin" / "python")
wrapper = target / "bin" / "python3"
wrapper.write_text('#!/bin/sh\nLD_LIBRARY_PATH=${0%/*}/../lib exec "${0%/*}/python" "$@"\n')
wrapper.chmod(0o755)
