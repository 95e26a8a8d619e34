"""compat.py RELEASED CURRENT: reports breaking changes between two copies of sdk/python.

The public API is what taskraft exports, and the modules in PUBLIC_MODULES. The other modules, also those
inside taskraft.testing, are implementation details, so an exported name may move between them.
"""

import sys
from typing import cast

import griffe
from blocking_twins import BlockingTwins

PUBLIC_MODULES = ("sealed", "testing", "pytest_plugin")


def load(directory: str) -> griffe.Module:
    """Reads the package without importing it."""
    extensions = griffe.load_extensions(BlockingTwins())
    package = griffe.load("taskraft", search_paths=[directory], extensions=extensions, allow_inspection=False, try_relative_path=False)
    assert isinstance(package, griffe.Module)
    for name, member in list(package.members.items()):
        member.public = name in PUBLIC_MODULES
        if name in (package.exports or ()):
            # At run time, an exported function hides a module of the same name.
            target = member.members.get(name, member) if isinstance(member, griffe.Module) else member
            package.set_member(f"exported_{name}", alias := griffe.Alias(f"exported_{name}", target.path))
            alias.public = True
    if testing := package.members.get("testing"):
        for name, member in testing.members.items():
            if isinstance(member, griffe.Module) and name not in (testing.exports or ()):
                member.public = False
    normalize(package)
    return package


def normalize(parent: griffe.Module | griffe.Class) -> None:
    """Adds the implicit base of `class A[T]`."""
    if isinstance(parent, griffe.Class) and parent.type_parameters:
        parent.bases.append("typing.Generic")
    for member in parent.members.values():
        if isinstance(member, (griffe.Module, griffe.Class)):
            normalize(member)


def is_breaking(breakage: griffe.Breakage) -> bool:
    """Reports whether a finding can affect a program."""
    if breakage.kind is griffe.BreakageKind.CLASS_REMOVED_BASE:  # griffe also reports a base class that has moved
        return not set(map(str, breakage.old_value)) <= set(map(str, cast(griffe.Class, breakage.obj).bases))
    # The value of an attribute is the version, or an expression in a constructor.
    return breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE


def main(released: str, current: str) -> int:
    """Prints the breaking changes, and returns the exit status."""
    breakages = list(filter(is_breaking, griffe.find_breaking_changes(load(released), load(current))))
    for breakage in breakages:
        detail = f" ({breakage.old_value})" if "PARAMETER" in breakage.kind.name else ""
        print(f"{breakage.obj.path}: {breakage.kind.value}{detail}")
    return 1 if breakages else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
