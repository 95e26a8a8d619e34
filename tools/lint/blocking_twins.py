"""A griffe extension that shows the Python SDK's blocking methods, for the API reference and the compatibility check."""

import re
from typing import Any

import griffe

TWIN = re.compile(r"blocking(_iterator)?\((\w+)\)")


class BlockingTwins(griffe.Extension):
    """Replaces `a_sync = blocking(a)` by a method with the parameters of `a`."""

    def on_class_members(self, *, cls: griffe.Class, **_: Any) -> None:
        for name, member in list(cls.members.items()):
            twin = TWIN.fullmatch(str(member.value)) if isinstance(member, griffe.Attribute) else None
            if twin is None:
                continue
            method = cls.members[twin[2]]
            assert isinstance(method, griffe.Function)
            returns = str(method.returns).replace("AsyncIterator", "Iterator") if twin[1] else method.returns
            blocking = griffe.Function(name, parameters=method.parameters, returns=returns, lineno=member.lineno)
            blocking.docstring = griffe.Docstring(f"The blocking form of `{method.name}`.", parent=blocking)
            cls.set_member(name, blocking)
