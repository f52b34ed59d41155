"""Takes a pydantic model apart, so that its fields are encoded as they are outside a model.

The model's own JSON applies its aliases and serializers, but it has other formats for times, masks
secrets, and turns NaN into null and keys into text. Those parts are replaced by the originals,
which the client then encodes or rejects.
"""

import dataclasses
import importlib
import math
from collections import deque
from collections.abc import Iterator, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any
from uuid import UUID

_MASK = "*" * 10
_SHARED_TYPES = (date, time, Decimal, UUID, Enum)


def is_model(value: object) -> bool:
    """Return whether it is a model or a pydantic dataclass, and not a plain dataclass below one."""
    if hasattr(value, "model_dump"):
        return True
    declared = (vars(one) for one in type(value).__mro__ if "__dataclass_fields__" in vars(one))
    return "__pydantic_serializer__" in next(declared, {})


def fields_of(model: Any) -> Any:
    dump = getattr(model, "model_dump", None)
    dump = dump or partial(model.__pydantic_serializer__.to_python, model)
    dumped = dump(mode="json", by_alias=True)
    try:
        original = dump(by_alias=True)
    except TypeError:
        # A set of models cannot be dumped as a set of dictionaries.
        original = _taken_apart(model)
    restored = _restored(original, dumped)
    if dataclasses.is_dataclass(model) and isinstance(restored, dict):
        # Pydantic does not know a field that has neither an argument nor a default.
        known = getattr(model, "__pydantic_fields__", None)
        for one in dataclasses.fields(model):
            if known is not None and one.name not in known:
                restored[one.name] = getattr(model, one.name)
    return restored


def defaulted_names(model: Any) -> set[str]:
    """Return the names and aliases of the fields that a program has not set, if it is a model."""
    if getattr(model, "__pydantic_root_model__", False):
        return defaulted_names(model.root)
    fields = type(model).model_fields if hasattr(model, "model_fields_set") else {}
    unset = [name for name in fields if name not in model.model_fields_set]
    return {*unset, *(fields[name].serialization_alias or name for name in unset)}


def _restored(original: Any, dumped: Any) -> Any:
    """Return `dumped` with the original parts, unless a custom serializer has changed them."""
    if isinstance(original, Iterator):
        # The dump has used it up, so a repeated write would store an empty list.
        return original
    if isinstance(original, dict) and isinstance(dumped, dict):
        if not all(isinstance(name, str) for name in original):
            return original
        return {name: _restored(original.get(name), one) for name, one in dumped.items()}
    if isinstance(original, set | frozenset) and isinstance(dumped, list):
        members = {repr(_default_form(one)): one for one in original}
        return [_restored(members.get(repr(one)), one) for one in dumped]
    if isinstance(original, list | tuple | deque) and isinstance(dumped, list):
        if len(original) != len(dumped):
            return dumped
        return list(map(_restored, original, dumped))
    if isinstance(original, float) and not math.isfinite(original) and dumped is None:
        return original
    is_shared = isinstance(original, _SHARED_TYPES) and dumped is not None
    if is_shared and dumped == _default_form(original):
        return original
    # A serializer that calls isoformat() has pydantic's own result in every zone but UTC.
    if isinstance(original, datetime) and dumped == original.isoformat():
        return original
    if hasattr(original, "get_secret_value") and dumped in (str(original), _MASK):
        return original
    return dumped


def _taken_apart(source: Any) -> Any:
    if getattr(source, "__pydantic_root_model__", False):
        return _taken_apart(source.root)
    if isinstance(source, list | tuple | deque | set | frozenset):
        return list(map(_taken_apart, source))
    members = _members_of(source)
    return source if members is None else {name: _taken_apart(one) for name, one in members.items()}


def _members_of(source: Any) -> Mapping[str, object] | None:
    """Return the parts of an object by their names in its dump."""
    if (fields := getattr(type(source), "model_fields", None)) is not None:
        names = {one.serialization_alias or name: name for name, one in fields.items()}
        members = {alias: vars(source).get(name) for alias, name in names.items()}
        for name, one in type(source).model_computed_fields.items():
            members[one.alias or name] = getattr(source, name)
        return {**members, **(source.model_extra or {})}
    if dataclasses.is_dataclass(source):
        members = {one.name: getattr(source, one.name) for one in dataclasses.fields(source)}
        aliases = getattr(source, "__pydantic_fields__", {}).items()
        return members | {
            one.serialization_alias or name: members.get(name) for name, one in aliases
        }
    return source if isinstance(source, Mapping) else None


def _default_form(value: object) -> object:
    return importlib.import_module("pydantic_core").to_jsonable_python(value, fallback=str)
