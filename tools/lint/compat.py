"""compat.py RELEASED CURRENT: reports breaking changes between two copies of sdk/python.

The public API is what taskraft exports, and the modules in PUBLIC_MODULES. The other modules, also those
inside taskraft.testing, are implementation details, although their names have no underscore.
"""

import re
import sys

import griffe

PUBLIC_MODULES = ("sealed", "testing", "pytest_plugin")
TWIN = re.compile(r"(?:awaitable|blocking|blocking_iterator)\((\w+)\)")


def load(directory: str) -> griffe.Module:
    """Reads the package without importing it."""
    package = griffe.load("taskraft", search_paths=[directory], allow_inspection=False, try_relative_path=False)
    assert isinstance(package, griffe.Module)
    for name, member in package.members.items():
        member.public = name in (package.exports or ()) or name in PUBLIC_MODULES
    if testing := package.members.get("testing"):
        for name, member in testing.members.items():
            if isinstance(member, griffe.Module) and name not in (testing.exports or ()):
                member.public = False
    normalize(package)
    return package


def normalize(parent: griffe.Module | griffe.Class) -> None:
    """Replaces `a_sync = blocking(a)` and its like by a method with the parameters of a, and adds the implicit base of `class A[T]`."""
    if isinstance(parent, griffe.Class) and parent.type_parameters:
        parent.bases.append("typing.Generic")
    for name, member in list(parent.members.items()):
        if isinstance(member, (griffe.Module, griffe.Class)):
            normalize(member)
        elif isinstance(member, griffe.Attribute) and (twin := TWIN.fullmatch(str(member.value))):
            method = parent.members[twin[1]]
            assert isinstance(method, griffe.Function)
            parent.set_member(name, griffe.Function(name, parameters=method.parameters, returns=method.returns))


def main(released: str, current: str) -> int:
    """Prints the breaking changes, and returns the exit status."""
    breakages = [
        breakage
        for breakage in griffe.find_breaking_changes(load(released), load(current))
        # The value of an attribute is the version, or an expression in a constructor.
        if breakage.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    ]
    for breakage in breakages:
        detail = f" ({breakage.old_value})" if "PARAMETER" in breakage.kind.name else ""
        print(f"{breakage.obj.path}: {breakage.kind.value}{detail}")
    return 1 if breakages else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
