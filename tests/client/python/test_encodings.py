"""A comparison, an order or a total has Python's result, or the call fails."""

import os
import subprocess
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum
from ipaddress import ip_address
from pathlib import Path

import ankylo
from ankylo import InvalidError
from node import FULL_PYTHON, IS_SWEEP, NodeTest, output_of


class Comparisons(NodeTest):
    def test_every_type_and_nesting_agrees_with_python_or_fails(self):
        seed, rounds = os.environ.get("ANKYLO_TEST_SEED", "1"), "40" if IS_SWEEP else "2"
        command = [FULL_PYTHON, "-B", Path(__file__).with_name("comparisons.py"), seed, rounds]
        env = {**os.environ, "PYTHONPATH": str(Path(ankylo.__file__).parents[1])}
        done = subprocess.run(command, env=env, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, f"Seed {seed}: {done.stderr}")

    def test_a_new_client_refuses_the_decimals_that_another_has_written(self):
        for amounts in (["9.90", "100"], ["99", "100"], [1, 2, 3, "0.50"], [500, 600, "100"]):
            self.db.delete_all(self.prefix)
            for number, amount in enumerate(amounts):
                self.db.set(f"{self.prefix}{number}", {"n": amount, "m": amount, "rank": 1})
            key, both = f"{self.prefix}{len(amounts) - 1}", [("n", ">", 0), ("m", ">", 0)]
            for call in (
                lambda db: db.page(self.prefix, order="-n", limit=1),
                lambda db: db.page(self.prefix, order="n", limit=1),
                lambda db: db.page(self.prefix, order="rank,n", limit=1),
                lambda db, both=both: db.page(self.prefix, where=iter(both), reverse=True, limit=1),
                lambda db, both=both: list(db.list(self.prefix, where=both, order="-rank")),
                lambda db: db.count(
                    self.prefix, where=[{"or": [("n", "in", [100]), ("a", "=", 1)]}]
                ),
                lambda db: db.transaction(lambda tx: tx.list(self.prefix, order="n")),
                lambda db: db.totals(self.prefix, sum="n"),
                lambda db: db.totals(self.prefix, min="n"),
                lambda db: db.group(self.prefix, "rank", avg="n"),
                lambda db, key=key: db.atomic().check_value(key, [("n", ">", 0)]).commit(),
                lambda db, key=key: db.atomic().check_value(key, [("n", "!=", 100)]).commit(),
            ):
                with self.assertRaisesRegex(
                    InvalidError, "Cannot compare '[nm]', which holds text"
                ):
                    call(self.connect(encode=ankylo.to_json))

    def store(self, values):
        """Replace the test's entries with one for each value, and return a client with `encode`."""
        db = self.connect(encode=ankylo.to_json)
        db.delete_all(self.prefix)
        db.set_many({f"{self.prefix}{at:03}": {"n": one} for at, one in enumerate(values)})
        return db

    def test_a_placeholder_hides_no_decimals(self):
        for count in (1, 50):
            for placeholder in ("n/a", ""):
                db = self.store([5, Decimal("9.90"), Decimal(100), *[placeholder] * count])
                self.assertRaises(InvalidError, db.totals, self.prefix, sum="n")
                self.assertRaises(InvalidError, db.count, self.prefix, where=[("n", ">", 6)])
                self.assertRaises(InvalidError, db.page, self.prefix, order="n")
                db = self.store([5, 7, *[placeholder] * count])
                self.assertEqual(db.totals(self.prefix, sum="n", min="n").sum["n"], 12)
        check = self.store([[Decimal(7), "n/a"]]).atomic()
        check.check_value(f"{self.prefix}000", [("n", "!=", 7)])
        self.assertRaises(InvalidError, check.commit)

    def test_newer_times_hide_no_older_format(self):
        noon = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)
        for count in (1, 50):
            newer = [noon + timedelta(hours=one) for one in range(count)]
            for old in ("2030-01-02T12:00:00Z", "2030-01-02T11:00:00-05:00", "2030-01-01T00:00:00"):
                db = self.store([old, *newer, noon + timedelta(9)])
                self.assertRaises(InvalidError, db.count, self.prefix, where=[("n", "=", noon)])
                self.assertRaises(InvalidError, db.page, self.prefix, order="n")
                db, where = self.store([*newer, old, noon + timedelta(9)]), [("n", "=", noon)]
                self.assertRaises(InvalidError, db.page, self.prefix, where=where, order="absent")
        db = self.store(["2030-01-01T00:00:00Z", noon])
        self.assertEqual(len(db.page(self.prefix, order="n").entries), 2)

    def test_a_date_or_time_is_compared_only_with_text_in_its_own_format(self):
        noon, key = datetime(2030, 1, 2, 12, tzinfo=timezone.utc), f"{self.prefix}000"
        operands = [noon, noon.date(), noon.time()]
        others = [noon.replace(tzinfo=None), noon.timetz(), "12:00", "2030-01-02 12:00"]
        others += ["2030-01-02T12:00:00.000Z", "2030-01-02T12:30:00+0100"]
        for stored in operands + others:
            db = self.store([stored])
            for operand in operands:
                where = [("n", "<=", operand)]
                for call in (
                    lambda db, where: db.count(self.prefix, where=where),
                    lambda db, where: db.page(self.prefix, where=where, order="absent").entries,
                    lambda db, where: db.atomic().check_value(key, where).commit(),
                    lambda db, where: db.page(self.prefix, order="n", after=[where[0][2], "!"]),
                    lambda db, where: db.page(
                        self.prefix, order="a,-n", after=[None, where[0][2], "!"]
                    ),
                ):
                    if operand is stored:
                        self.assertTrue(call(db, where))
                    else:
                        self.assertRaisesRegex(InvalidError, "holds text", call, db, where)
        day = [("n", "^=", date(2030, 1, 2))]
        self.assertEqual(self.store([noon, noon + timedelta(1)]).count(self.prefix, where=day), 1)
        db = self.store(["2030-01-02T12:30:00+0100", "2030-01-02T12:00:00+0000"])
        self.assertRaises(InvalidError, db.page, self.prefix, order="n")
        for condition in (("n", "^=", noon), ("n", "<=", Enum("Day", {"A": noon.date()}).A)):
            self.assertRaises(InvalidError, db.count, self.prefix, where=[condition])

    def test_groups_fail_only_if_they_split_a_value(self):
        noon = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)
        for values in (["9.9", "9.90", "n/a", "none"], [9, "9"], [noon, "2030-01-02T12:00:00Z"]):
            for by in ("n", ["n", "absent"]):
                self.assertRaises(InvalidError, self.store(values).group, self.prefix, by)
        for values in (["9", "10", "09"], ["10.0.0.9", "10.0.0.10"], [1, True, None, "9.90"]):
            self.assertEqual(len(self.store(values).group(self.prefix, "n")), len(values))

    def test_an_enum_of_decimals_is_stored_and_compared_as_its_value(self):
        for mixin in ({}, {"type": Decimal}):
            rates = Enum("Rate", {"LOW": Decimal("9.5"), "HIGH": Decimal(20)}, **mixin)
            db = self.store(rates)
            self.assertEqual(db.get(f"{self.prefix}000"), {"n": "9.5"})
            self.assertRaises(InvalidError, db.count, self.prefix, where=[("n", ">", rates.LOW)])

    def test_a_root_model_is_compared_as_its_value(self):
        program = """
            import decimal, ankylo, pydantic

            price = pydantic.RootModel[decimal.Decimal]("9.9")
            try:
                connect(encode=ankylo.to_json).count("root model/", where=[("n", "=", price)])
            except ankylo.InvalidError:
                print("refused")
        """
        self.assertEqual(output_of(program, python=FULL_PYTHON), "refused")

    def test_a_query_with_the_most_conditions_is_checked(self):
        where = [("absent", "!=", str(one)) for one in range(16)]
        self.assertEqual(self.store([1, 2]).totals(self.prefix, where=where, sum="n").sum["n"], 3)
        db = self.store([1, Decimal(2)])
        self.assertRaises(InvalidError, db.totals, self.prefix, where=where, sum="n")

    def test_a_malformed_field_gets_no_advice_to_create_an_index(self):
        with self.assertRaisesRegex(InvalidError, "^Cannot read where"):
            self.store([1]).count(self.prefix, where=[("a b(", ">", 0)])

    def test_a_limited_token_pages_through_long_titles_of_an_earlier_version(self):
        body = {"name": "python-titles", "rights": [{"can": "read", "prefix": self.prefix}]}
        token = self.db.request("POST", "/v1/admin/tokens", body=body)["token"]
        rows = {f"{self.prefix}{one}": {"title": one * 300, "n": 1} for one in "abc"}
        query = {"where": [("n", ">", 0)], "order": "title", "at": self.db.set_many(rows)}
        self.store([Decimal("9.90")])
        db = self.connect(token=token, encode=ankylo.to_json)
        first = db.page(self.prefix, **query, limit=2)
        for rest in ({"cursor": first.cursor}, {"after": first.after}):
            entries = first.entries + db.page(self.prefix, **query, **rest).entries
            self.assertEqual([one.key for one in entries], list(rows))

    def test_codes_titles_and_numbers_are_sorted_without_a_warning(self):
        rows = [("1010", "1984", 9), ("8010", "300", 10), ("9020", "Emma", 100)]
        for code, title, number in rows:
            self.db.set(f"{self.prefix}{code}", {"zip": code, "title": title, "n": number})
        db = self.connect(encode=ankylo.to_json)
        with self.assertNoLogs("ankylo"):
            for order in ("zip", "title", "n", "/1,n"):
                page = db.page(self.prefix, where=[("n", ">", 0)], order=order, limit=2)
                self.assertEqual([one.value["n"] for one in page.entries], [9, 10])
                [last] = db.page(self.prefix, order=order, after=page.after).entries
                self.assertEqual(last.value["n"], 100)
        self.assertEqual(len(db.group(self.prefix, "zip")), 3)
        check = db.atomic().check_value(f"{self.prefix}1010", [("n", ">", 9)])
        self.assertRaises(ankylo.ConflictError, check.commit)

    def test_other_fields_and_folders_and_text_are_still_compared(self):
        db, rates = self.connect(encode=ankylo.to_json), Enum("Rate", {"LOW": Decimal("0.1")})
        euros, cents = f"{self.key}/euros/", f"{self.key}/cents/"
        db.set(
            f"{euros}a", {"n": Decimal("9.90"), "zip": "9", "a.b": Decimal("1.5"), "r": rates.LOW}
        )
        db.set(f"{euros}z", {"n": Decimal(1), "zip": "1"})
        db.set_many({f"{cents}a": {"n": 990}, f"{cents}b": Decimal("1.5"), f"{cents}c": 1})
        for query in (
            {"prefix": cents, "order": "n", "where": [("n", ">", 0)]},
            {"prefix": euros, "order": "zip,a.b,nocase(n)", "where": [("n", "=", "9.90")]},
            {"prefix": euros, "where": [("r", "=", rates.LOW)]},
        ):
            self.assertEqual(len(db.page(**query).entries), 1)
        db.atomic().check_value(f"{cents}c", [(".", ">", 0)]).commit()
        for query in (
            {"prefix": self.key, "order": "zip,-n"},
            {"prefix": euros, "order": '"a.b"'},
            {"prefix": cents, "order": "."},
            {"start": f"{euros}a", "end": f"{euros}b", "where": [{"or": [("n", "!=", 0)]}]},
        ):
            self.assertRaises(InvalidError, db.page, **query)

    def test_a_field_is_sorted_again_once_it_has_only_numbers(self):
        db = self.connect(encode=ankylo.to_json)
        db.set_many({f"{self.prefix}{one}": {"n": Decimal(one)} for one in ("9.90", "100")})
        for entry in db.list(self.prefix):
            self.assertRaises(InvalidError, db.totals, self.prefix, sum="n")
            db.merge(
                entry.key, {"n": int(Decimal(entry.value["n"]) * 100)}, if_version=entry.version
            )
        self.assertEqual([one.value["n"] for one in db.list(self.prefix, order="n")], [990, 10000])
        db.atomic().check_value(f"{self.prefix}100", [("n", ">=", 10000)]).commit()

    def test_a_model_keeps_its_sets_of_models_and_rejects_an_iterator(self):
        program = """
            import datetime as dt, typing, ankylo, pydantic

            class Slot(pydantic.BaseModel, frozen=True, extra="allow"):
                at: dt.datetime

                @pydantic.computed_field
                def end(self) -> dt.datetime:
                    return self.at

            at = dt.datetime.fromisoformat("2030-01-02T01:00+01:00")
            db, slot = connect(encode=ankylo.to_json), Slot(at=at, extra=at)
            db.set("set of models", pydantic.RootModel[set[Slot]]({slot}))
            try:
                db.set("set of models", pydantic.RootModel[typing.Iterable[int]]([1]))
            except ankylo.InvalidError:
                print(db.get("set of models"))
        """
        expected = [dict.fromkeys(["at", "extra", "end"], "2030-01-02T00:00:00.000000+00:00")]
        self.assertEqual(output_of(program, python=FULL_PYTHON), str(expected))

    def test_a_pydantic_dataclass_has_one_encoding_and_so_has_a_time_from_isoformat(self):
        program = """
            import dataclasses, datetime as dt, decimal, typing, ankylo, pydantic

            cents = pydantic.PlainSerializer(lambda amount: int(amount * 100))
            iso = pydantic.PlainSerializer(dt.datetime.isoformat, when_used="json")

            @pydantic.dataclasses.dataclass(frozen=True)
            class Line:
                price: typing.Annotated[decimal.Decimal, cents] = pydantic.Field(alias="unitPrice")
                time: typing.Annotated[dt.datetime, iso] = pydantic.Field(alias="at")
                note: str = pydantic.Field("private", exclude=True)

            class Undecorated(Line):
                pass

            @pydantic.dataclasses.dataclass
            class Derived:
                count: int = dataclasses.field(init=False)

                def __post_init__(self):
                    self.count = 4

            assert ankylo.to_json(Derived()) == {"count": 4}
            db = connect(encode=ankylo.to_json)
            for made, at in ((Line, "2030-01-02T00:00Z"), (Undecorated, "2030-01-02T01:00+01:00")):
                line = made(unitPrice="9.90", at=at)
                models = [pydantic.RootModel[kind[Line]]([line]) for kind in (list, set)]
                for value in ([line], *models):
                    db.set("pydantic dataclass", value)
                    print(db.get("pydantic dataclass"))
        """
        expected = str([{"unitPrice": 990, "at": "2030-01-02T00:00:00.000000+00:00"}])
        self.assertEqual(output_of(program, python=FULL_PYTHON).splitlines(), [expected] * 6)

    def test_a_merge_overwrites_no_field_with_a_models_default(self):
        program = """
            import ankylo, pydantic

            class Update(pydantic.BaseModel):
                name: str | None = None
                role: str = pydantic.Field("user", alias="Role")

            db, key = connect(encode=ankylo.to_json), "merged model"
            db.set(key, {"name": "a", "Role": "admin"})
            for changes in (Update(name="b"), pydantic.RootModel[Update](Update(Role="guest"))):
                try:
                    db.merge(key, changes)
                except ankylo.InvalidError:
                    print(*db.get(key).values())
            partial = connect(encode=lambda one: one.model_dump(exclude_unset=True))
            partial.merge(key, Update(name="b"))
            print(*db.get(key).values())
            db.merge(key, Update(name=None, Role="guest"))
            print(*db.get(key).values())
        """
        expected = ["a admin", "a admin", "b admin", "guest"]
        self.assertEqual(output_of(program, python=FULL_PYTHON).splitlines(), expected)

    def test_the_text_of_a_programs_own_function_is_checked_too(self):
        db, address = self.connect(encode=str), ip_address("10.0.0.9")
        noon = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)
        local = noon.astimezone(timezone(timedelta(hours=2)))
        db.set(self.prefix, {"ip": address, "utc": noon, "local": local})
        where = [("ip", "=", address), ("utc", "<=", noon)]
        self.assertEqual(db.count(self.prefix, where=where), 1)
        for condition in (("ip", "<", address), ("utc", "=", local), ("local", "=", noon)):
            self.assertRaises(InvalidError, db.count, self.prefix, where=[condition])

    def test_a_models_own_format_is_not_compared_with_another(self):
        program = """
            import datetime as dt, ankylo, pydantic

            class Booking(pydantic.BaseModel):
                at: dt.datetime = pydantic.Field(serialization_alias="time")
                day: dt.date

                @pydantic.field_serializer("at", "day")
                def short(self, value):
                    return value.isoformat()

            db, at = connect(encode=ankylo.to_json), dt.datetime(2030, 1, 2, tzinfo=dt.timezone.utc)
            db.set("own format/1", {"all": [Booking(at=at, day=at.date())]})
            where = [("all.day", "=", at.date()), ("all.time", "=", at.isoformat())]
            print(len(db.page("own format/", where=where, order="all.time").entries))
            try:
                db.count("own format/", where=[("all.time", "=", at)])
            except ankylo.InvalidError:
                print("refused")

            # As release 0.6.0 stored it, and as the reference says to write it again.
            class Old(pydantic.BaseModel):
                at: dt.datetime

            db.set("old format/1", {"at": "2030-01-02T01:00:00+01:00"})
            for entry in db.list("old format/"):
                old = Old.model_validate(entry.value)
                db.merge(entry.key, {"at": old.at}, if_version=entry.version)
            print(db.count("old format/", where=[("at", "=", at)]))
        """
        self.assertEqual(output_of(program, python=FULL_PYTHON), "1\nrefused\n1")

    def test_a_value_beyond_the_limits_of_its_encoding_is_rejected(self):
        class Region(tzinfo):
            def utcoffset(self, day):
                return day and timedelta(hours=1)

        db, earliest = self.connect(encode=ankylo.to_json), datetime.min.replace(tzinfo=Region())
        for value in (
            earliest,
            time(9, tzinfo=Region()),
            Decimal("sNaN"),
            Decimal("NaN1"),
            10**5000,
        ):
            self.assertRaises(InvalidError, db.set, self.key, [value])
            self.assertRaises(InvalidError, db.count, self.key, where=[("n", "=", value)])
            self.assertRaises(InvalidError, db.page, self.key, order="n", after=[value, "k"])
