"""Builds the Python and npm packages of a release.

    .tools/venv/bin/python scripts/sdk-packages.py v1.0.0 DIST [OS/ARCH=BINARY...]

    taskraft-1.0.0-py3-none-any.whl        the Python SDK
    taskraft-1.0.0-py3-none-PLATFORM.whl   the same, with the binary as the command taskraft
    httptools-….whl, websockets-….whl      its libraries for these platforms, so that pip needs no index
    taskraft-sdk-1.0.0.tgz                 the npm package taskraft, with its libraries inside (the Helm chart has npm's usual file name)
    taskraft-linux-x64-1.0.0.tgz, ...      npm packages that have only the binary

The npm package does not list the platform packages as optional dependencies: npm would look their names up in the
registry, where they are not ours. It needs the tools of scripts/install-tools.sh release, and downloads the
libraries' wheels in the versions that those tools have. The output is reproducible.
"""

import base64
import hashlib
import importlib.metadata
import json
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from dataclasses import dataclass
from pathlib import Path

from packaging.requirements import Requirement
from packaging.version import InvalidVersion, Version

ROOT = Path(__file__).resolve().parents[1]

# The binary is static, so one wheel suits glibc and musl. Go 1.27 needs macOS 13.
WHEEL_TAGS = {
    "linux/amd64": ["manylinux_2_17_x86_64", "musllinux_1_1_x86_64"],
    "linux/arm64": ["manylinux_2_17_aarch64", "musllinux_1_1_aarch64"],
    "darwin/amd64": ["macosx_13_0_x86_64"],
    "darwin/arm64": ["macosx_13_0_arm64"],
    "windows/amd64": ["win_amd64"],
    "windows/arm64": ["win_arm64"],
}
# The platforms, in pip's names, for which a release has the wheels of the SDK's libraries.
LIBRARY_PLATFORMS = WHEEL_TAGS | {
    "linux/amd64": ["manylinux2014_x86_64", "musllinux_1_2_x86_64"],
    "linux/arm64": ["manylinux2014_aarch64", "musllinux_1_2_aarch64"],
}
NODE_NAMES = {"windows": "win32", "amd64": "x64"}


@dataclass
class Binary:
    """The taskraft binary of one platform, in Go's names."""

    platform: str
    path: Path

    @property
    def name(self) -> str:
        return "taskraft.exe" if self.platform.startswith("windows/") else "taskraft"


def python_version(version: str) -> str:
    """Returns a semantic version in Python's form. A pre-release that Python has no word for becomes a development release."""
    release, _, suffix = version.partition("-")
    try:
        if (parsed := Version(version)) <= Version(release):
            return str(parsed)
    except InvalidVersion:
        pass
    return str(Version(f"{release}.dev0+{'.'.join(re.findall('[0-9A-Za-z]+', suffix))}"))


def copy_sdk(language: str, stage: Path) -> Path:
    """Copies an SDK's source, so that its version can be set."""
    built = shutil.ignore_patterns("node_modules", "dist", "tests", "__pycache__")
    return Path(shutil.copytree(ROOT / "sdk" / language, stage / "sdk" / language, ignore=built))


def pure_wheel(version: str, stage: Path, dist: Path) -> Path:
    source = copy_sdk("python", stage)
    module = source / "taskraft/version.py"
    text, count = re.subn(r'(?m)^VERSION = ".*"$', f'VERSION = "{version}"', module.read_text())
    if count != 1:
        sys.exit("sdk-packages: sdk/python/taskraft/version.py does not set VERSION")
    module.write_text(text)
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", dist], cwd=source, check=True, stdout=sys.stderr)
    return dist / f"taskraft-{version}-py3-none-any.whl"


def platform_wheel(pure: Path, version: str, binary: Binary) -> None:
    """Writes a copy of the pure wheel that has the binary among its scripts, and the platform's tags."""
    tags, info = WHEEL_TAGS[binary.platform], f"taskraft-{version}.dist-info"
    script = f"taskraft-{version}.data/scripts/{binary.name}"
    with zipfile.ZipFile(pure) as source:
        date = source.getinfo(f"{info}/RECORD").date_time
        files = {script: binary.path.read_bytes()} | {name: source.read(name) for name in source.namelist() if name != f"{info}/RECORD"}
    tag_lines = "".join(f"Tag: py3-none-{tag}\n" for tag in tags)
    files[f"{info}/WHEEL"] = files[f"{info}/WHEEL"].replace(b"Tag: py3-none-any\n", tag_lines.encode())
    record = "".join(f"{name},sha256={digest(data)},{len(data)}\n" for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with zipfile.ZipFile(pure.with_name(f"taskraft-{version}-py3-none-{'.'.join(tags)}.whl"), "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name, date)
            entry.external_attr = (0o100755 if name == script else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)


def library_wheels(binary: Binary, dist: Path) -> None:
    """Downloads the wheels of the Python SDK's libraries for the platform of a binary."""
    project = tomllib.loads((ROOT / "sdk/python/pyproject.toml").read_text())["project"]
    names = [Requirement(dependency).name for dependency in project["dependencies"]]
    pins = [f"{name}=={importlib.metadata.version(name)}" for name in names]
    download = [sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check", "--only-binary=:all:", f"--dest={dist}"]
    for platform in LIBRARY_PLATFORMS[binary.platform]:
        subprocess.run([*download, f"--platform={platform}", *pins], check=True, stdout=sys.stderr)


def digest(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()


def npm_pack(source: Path, manifest: dict[str, object], to: Path) -> None:
    (source / "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
    shutil.copyfile(ROOT / "LICENSE", source / "LICENSE")
    with tempfile.TemporaryDirectory() as out:
        subprocess.run(["npm", "pack", "--loglevel=error", "--pack-destination", out], cwd=source, check=True, stdout=sys.stderr)
        (archive,) = Path(out).iterdir()
        shutil.move(archive, to)


def npm_sdk(version: str, stage: Path, dist: Path) -> dict[str, object]:
    source = copy_sdk("typescript", stage)
    manifest = json.loads((source / "package.json").read_text())
    libraries = sorted(manifest.get("dependencies", ()))
    manifest |= {"version": version, "bundleDependencies": libraries}  # so that npm needs no registry
    (source / "node_modules").mkdir()
    for module in (ROOT / ".tools/sdk-typescript/node_modules").iterdir():
        if module.name in libraries:
            shutil.copytree(module, source / "node_modules" / module.name)
        elif not module.name.startswith("."):
            (source / "node_modules" / module.name).symlink_to(module)
    npm_pack(source, manifest, dist / f"taskraft-sdk-{version}.tgz")
    return manifest


def npm_platform(sdk: dict[str, object], binary: Binary, stage: Path, dist: Path) -> None:
    system, cpu = (NODE_NAMES.get(word, word) for word in binary.platform.split("/"))
    name = f"taskraft-{system}-{cpu}"
    program = stage / name / "bin" / binary.name
    program.parent.mkdir(parents=True)
    shutil.copyfile(binary.path, program)
    program.chmod(0o755)
    manifest = {
        "name": name,
        "version": sdk["version"],
        "description": f"The taskraft binary for {system} on {cpu}",
        "license": sdk["license"],
        "os": [system],
        "cpu": [cpu],
        "bin": {"taskraft": f"bin/{binary.name}"},
        "preferUnplugged": True,  # Yarn would otherwise leave the binary in a zip file
    }
    npm_pack(stage / name, manifest, dist / f"{name}-{sdk['version']}.tgz")


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    version, dist = sys.argv[1].removeprefix("v"), Path(sys.argv[2]).resolve()
    binaries = [Binary(platform, Path(path)) for platform, _, path in (word.partition("=") for word in sys.argv[3:])]
    for binary in binaries:
        if binary.platform not in WHEEL_TAGS:
            print(f"sdk-packages: there are no packages for {binary.platform}", file=sys.stderr)
    with tempfile.TemporaryDirectory() as directory:
        stage = Path(directory)
        shutil.copy(ROOT / "LICENSE", stage)
        wheel = pure_wheel(python_version(version), stage, dist)
        sdk = npm_sdk(version, stage, dist)
        for binary in binaries:
            if binary.platform in WHEEL_TAGS:
                platform_wheel(wheel, python_version(version), binary)
                library_wheels(binary, dist)
                npm_platform(sdk, binary, stage, dist)


if __name__ == "__main__":
    main()
