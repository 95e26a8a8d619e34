"""Evaluates each annotation separately, so that one undefined name does not affect the other annotations."""

from __future__ import annotations

import ast
import inspect
import sys
import typing
from annotationlib import Format, get_annotations
from collections.abc import Callable, Iterator, Mapping
from typing import Any


def signature(function: Callable[..., Any]) -> inspect.Signature:
    """Returns the signature of a function whose annotations may have undefined names."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


class Unresolved(type):
    """The metaclass of a placeholder for a name that is not defined at run time."""

    def __getitem__(cls, _: object) -> Unresolved:
        return cls


def hints(owner: Any) -> dict[str, Any]:
    """Returns the evaluated annotations of a function or a class. A class's inherited annotations are excluded."""
    if isinstance(owner, type):
        module = getattr(sys.modules.get(owner.__module__), "__dict__", {})
        # As in typing.get_type_hints, a field named date does not hide the module's date.
        names = {k: v for k, v in {**vars(owner), owner.__name__: owner}.items() if k not in module}
    elif hasattr(owner, "__code__") or hasattr(owner, "__wrapped__"):
        owner = inspect.unwrap(owner)
        module, names = getattr(owner, "__globals__", {}), {}
    else:  # it is not written in Python
        return {}
    names |= {parameter.__name__: parameter for parameter in getattr(owner, "__type_params__", ())}
    written = get_annotations(owner, format=Format.FORWARDREF)
    return {name: evaluate(hint, module, names) for name, hint in written.items()}


def evaluate(annotation: Any, module: dict[str, Any], names: dict[str, Any]) -> Any:
    """Evaluates the strings in an annotation. Each missing name that has to be imported is added to `names`."""
    # In a class, qualifiers such as Final are allowed.
    holder = type("Holder", (), {"__annotations__": {"it": annotation}})
    while True:
        try:
            return typing.get_type_hints(holder, module, names, include_extras=True)["it"]
        except NameError as e:
            if not e.name or e.name in names:
                break
            names[e.name] = _import_for_type_checking(e.name, module)
        except Exception:  # such as an attribute of a placeholder, or a subscript only stubs allow
            break
    return Unresolved(str(getattr(annotation, "__forward_arg__", annotation)), (), {})


def _import_for_type_checking(name: str, module: dict[str, Any]) -> Any:
    """Runs the statement under `if TYPE_CHECKING:` that defines a name, and returns its value.

    Annotations are evaluated at the first submit or run, when import cycles no longer matter.
    """
    scope = dict(module)
    try:
        for statement in _for_type_checking(inspect.getsource(sys.modules[module["__name__"]])):
            if isinstance(statement, (ast.Import, ast.ImportFrom)):
                statement.names = [
                    alias
                    for alias in statement.names
                    if (alias.asname or alias.name.partition(".")[0]) == name
                ]
                if statement.names:
                    exec(compile(ast.Module([statement], []), module["__file__"], "exec"), scope)
            elif (value := _assigned(statement, name)) is not None:
                return evaluate(ast.unparse(value), module, {name: Any})  # a type alias
        return scope[name]
    except Exception:  # no source, no such statement, or a module that exists only as a stub
        return Unresolved(name, (), {})


def _for_type_checking(source: str) -> Iterator[ast.stmt]:
    for block in ast.parse(source).body:
        if isinstance(block, ast.If) and ast.unparse(block.test).split(".")[-1] == "TYPE_CHECKING":
            yield from block.body


def _assigned(statement: ast.stmt, name: str) -> ast.expr | None:
    if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == name:
        return statement.value
    if isinstance(statement, ast.AnnAssign) and ast.unparse(statement.target) == name:
        return statement.value
    return None


def substitute(annotation: Any, arguments: Mapping[Any, Any]) -> Any:
    """Replaces the type variables in an annotation."""
    if isinstance(annotation, typing.TypeVar):
        return arguments.get(annotation, annotation)
    generic = typing.get_origin(annotation) is not None
    parameters = getattr(annotation, "__parameters__", ()) if generic and arguments else ()
    return annotation[tuple(arguments.get(p, p) for p in parameters)] if parameters else annotation


def field_hints(annotation: Any) -> dict[str, Any]:
    """Returns the annotations of a class and its bases, with the type arguments filled in."""
    cls = typing.get_origin(annotation) or annotation
    parameters = getattr(cls, "__parameters__", ())
    arguments = dict(zip(parameters, typing.get_args(annotation), strict=False))
    found: dict[str, Any] = {}
    for base in reversed(vars(cls).get("__orig_bases__", cls.__bases__)):
        origin = typing.get_origin(base) or base
        if isinstance(origin, type) and origin.__module__ not in ("builtins", "typing"):
            found |= field_hints(substitute(base, arguments))
    own = {name: substitute(hint, arguments) for name, hint in hints(cls).items()}
    # A TypedDict repeats the annotations of its bases, without their type arguments.
    return own | found if issubclass(cls, dict) else found | own
