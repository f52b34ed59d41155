"""Prints the public names of the client, and each way to pass each parameter."""

import dataclasses
import inspect
from collections.abc import Iterator
from typing import Any

import ankylo
import ankylo.asyncio
import ankylo.testing


def entries(path: str, value: Any) -> Iterator[str]:
    yield path
    if inspect.isclass(value):
        if dataclasses.is_dataclass(value):
            yield from (f"{path}.{f.name}" for f in dataclasses.fields(value) if f.name[0] != "_")
        for name, member in inspect.getmembers(value):
            is_constructor = name == "__init__" and value.__name__ == "Client"
            if is_constructor or not (name.startswith("_") or hasattr(Exception, name)):
                yield from entries(f"{path}.{name}", member)
    elif inspect.isfunction(value):
        for position, parameter in enumerate(inspect.signature(value).parameters.values()):
            if parameter.name == "self":
                continue
            if parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD):
                yield f"{path}({position})"
            if parameter.kind in (parameter.KEYWORD_ONLY, parameter.POSITIONAL_OR_KEYWORD):
                yield f"{path}({parameter.name}=)"


for module in (ankylo, ankylo.asyncio, ankylo.testing):
    for name in getattr(module, "__all__", dir(module)):
        export = getattr(module, name)
        if not name.startswith("_") and getattr(export, "__module__", "").startswith("ankylo"):
            print(*sorted(set(entries(f"{module.__name__}.{name}", export))), sep="\n")
