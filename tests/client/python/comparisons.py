"""Checks that the server compares, sorts and totals as Python does, or that the call fails.

It draws values of every type, and stores them in every nesting and by every kind of write. It needs
pydantic, so test_encodings.py runs it as a program: `comparisons.py SEED ROUNDS`.
"""

import dataclasses
import enum
import operator
import random
import re
import sys
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv4Address
from typing import Any
from uuid import UUID

import pydantic

import ankylo
from node import PATIENCE, TOKEN, URL

SEED, ROUNDS = map(int, sys.argv[1:])
draw = random.Random(SEED)
Level = enum.IntEnum("Level", {"LOW": 9, "MIDDLE": 10, "HIGH": 100})
Color = enum.Enum("Color", {"RED": "red", "GREEN": "green", "BLUE": "blue"}, type=str)
OPERATORS = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "in": lambda value, operand: value in operand,
}


def magnitude():
    return draw.choice([-1, 1]) * draw.randrange(10 ** draw.randint(1, 4))


def zone():
    return timezone(timedelta(minutes=draw.choice([0, 60, -300, 345])))


def moment():
    year, microsecond = draw.choice([987, 2030, 2030]), draw.choice([0, 0, 1, 500_000])
    return datetime(year, 1, 2, draw.randint(9, 11), 0, 0, microsecond)


# For each type, a generator, and the calls that must not fail.
TYPES = {
    int: (lambda: magnitude() + draw.choice([0, 2**53, -(10**30)]), "where order totals"),
    float: (lambda: magnitude() / draw.choice([1, 10, 3, 1e-9, 1e9]), "where order totals"),
    bool: (lambda: draw.random() < 0.5, "where order"),
    str: (
        lambda: "".join(draw.choices('019.-,"\\ é\uffff😀', k=draw.randint(0, 3))),
        "where order",
    ),
    Level: (lambda: draw.choice(list(Level)), "where order totals"),
    Color: (lambda: draw.choice(list(Color)), "where order"),
    UUID: (lambda: UUID(int=draw.getrandbits(draw.choice([4, 128]))), "where order"),
    date: (lambda: moment().date() + timedelta(magnitude()), "where order"),
    time: (lambda: moment().time(), "where order"),
    datetime: (lambda: moment().replace(tzinfo=zone()), "where order"),
    pydantic.NaiveDatetime: (moment, "order"),
    time | None: (lambda: moment().time().replace(tzinfo=zone()), ""),
    Decimal: (lambda: Decimal(magnitude()).scaleb(-draw.randint(0, 2)), ""),
    int | Decimal: (lambda: draw.choice([int, int, Decimal])(abs(magnitude())), ""),
    Fraction: (lambda: Fraction(magnitude(), draw.randint(1, 9)), ""),
    timedelta: (lambda: timedelta(seconds=magnitude()), ""),
    IPv4Address: (lambda: IPv4Address(abs(magnitude())), ""),
}


@dataclasses.dataclass
class Plain:
    v: object


@pydantic.dataclasses.dataclass
class Validated:
    inner: Any = pydantic.Field(alias="v")


class Loose(pydantic.BaseModel):
    inner: Any = pydantic.Field(alias="v")


def nestings(kind):
    """Return functions that put a value into a container, with the path to it from there."""
    typed = pydantic.create_model("Typed", v=(kind, ...))
    return [
        (lambda one: {"v": one}, ["v"]),
        (lambda one: (None, one), ["1"]),
        (Plain, ["v"]),
        (lambda one: Validated(v=one), ["v"]),
        (lambda one: Loose(v=one), ["v"]),
    ], [(lambda one: typed(v=one), ["v"]), (pydantic.RootModel[kind], []), (lambda one: one, [])]


def document_maker(kind):
    outer, innermost = nestings(kind)
    steps = [draw.choice(innermost), *draw.choices(outer, k=draw.randint(0, 2))]

    def document(value):
        for wrap, _ in steps:
            value = wrap(value)
        return value

    return document, ".".join(["d", *(name for _, path in reversed(steps) for name in path)])


def write(db, documents):
    with db.atomic() as commit:
        for key, document in documents.items():
            draw.choice(
                [
                    lambda key, one: commit.set(key, {"d": one}),
                    lambda key, one: commit.set(key, {}).patch(
                        key, [{"op": "add", "path": "/d", "value": one}]
                    ),
                    lambda key, one: commit.merge(key, {"d": one}, upsert=True),
                ]
            )(key, document)


def holds(db, key, condition):
    try:
        return bool(db.atomic().check_value(key, [condition]).commit())
    except ankylo.ConflictError:
        return False


def encoded(db, value):
    return db._connection.codec.field([value])["value"][0]


def calls(prefix, field, values):
    """Yield the kind of each call, a function of a client that makes it, and Python's result."""

    def keys(db, **query):
        return [entry.key for entry in db.list(prefix, **query)]

    key, value = draw.choice(list(values.items()))
    is_number = isinstance(value, int | float | Decimal | Fraction) and type(value) is not bool
    for sign, test in OPERATORS.items():
        operand = draw.choice(list(values.values()))
        operand = int(operand) if is_number and draw.random() < 0.3 else operand
        condition = (field, sign, [operand, value] if sign == "in" else operand)
        matches = [one for one in values if test(values[one], condition[2])]
        yield "where", lambda db, one=condition: keys(db, where=[one]), matches
        if draw.random() < 0.3:
            yield "where", lambda db, one=condition: holds(db, key, one), key in matches
    ascending = sorted(values, key=values.get)
    yield "order", lambda db: keys(db, order=field), ascending
    yield "order", lambda db: keys(db, order=f"-{field}", limit=1), [max(values, key=values.get)]
    rest = ascending[ascending.index(key) + 1 :]
    yield "where", lambda db: keys(db, order=field, after=[value, key]), rest
    counts = sorted(map(list(values.values()).count, set(values.values())))
    yield "order", lambda db: sorted(one.count for one in db.group(prefix, field)), counts
    if type(value) is not bool:
        for name, extreme in (("min", min), ("max", max)):

            def is_extreme(db, name=name, extreme=extreme):
                found = getattr(db.totals(prefix, **{name: field}), name)[field]
                return found == encoded(db, extreme(values.values()))

            yield "order", is_extreme, True
    if is_number:
        # The server adds the decimal digits that it was sent.
        total = sum(Fraction(str(one) if type(one) is float else one) for one in values.values())
        expected = total if total.denominator == 1 and type(value) is not float else float(total)
        yield "totals", lambda db: db.totals(prefix, sum=field).sum[field], expected

        def is_average(db):
            found = db.totals(prefix, avg=field).avg[field]
            return float(found) == float(total / len(values))

        yield "totals", is_average, True


def connect():
    return ankylo.Client(URL, token=TOKEN, timeout=PATIENCE, encode=ankylo.to_json)


def check(prefix, kind):
    generate, required = TYPES[kind]
    # With over 20 values, the client's first request shows only some of the texts.
    values = {f"{prefix}{number:02}": generate() for number in range(draw.choice([6, 6, 50]))}
    document, field = document_maker(kind)
    try:
        with connect() as db:
            write(db, {key: document(value) for key, value in values.items()})
    except ankylo.InvalidError:
        assert not required, (kind, field)
        return
    # Strings that look like numbers, but for one, cannot be told from Decimals.
    numerals = [one for one in values.values() if re.fullmatch(r"-?\d+(\.\d+)?", str(one))]
    if kind is str and numerals and len({*values.values()} - {*numerals}) <= 1:
        required = ""
    for name, call, expected in calls(prefix, field, values):
        try:
            with connect() as db:
                found = call(db)
        except ankylo.InvalidError as error:
            assert name not in required, (kind, name, error)
        else:
            assert found == expected, (kind, name, field, values, found, expected)


for turn in range(ROUNDS):
    for number, kind in enumerate(TYPES):
        check(f"comparisons/{SEED}-{turn}-{number}/", kind)
