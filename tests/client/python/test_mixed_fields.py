"""One Decimal among other values never makes a page wrong, and looking for it stays affordable."""

import base64
import os
import random
from datetime import datetime, timezone
from decimal import Decimal
from itertools import islice

import httpx

import ankylo
from ankylo import InvalidError
from ankylo.testing import start_node
from node import IS_SWEEP, NO_AUTHORITIES, PATIENCE, NodeTest

READ_COUNT_MAX = 5500


def by_list(connect, query):
    return connect().list(**query, limit=READ_COUNT_MAX)


def by_cursor(connect, query):
    cursor = None
    while True:
        page = connect().page(**query, limit=40, cursor=cursor)
        yield from page.entries
        if not (cursor := page.cursor):
            return


def by_position(connect, query):
    db, after = connect(), None
    while (page := db.page(**query, limit=40, after=after)).entries:
        yield from page.entries
        after = page.after


def expected_keys(rows, query):
    """Filter and sort in Python. A placeholder meets no condition, and None sorts last."""
    keys = sorted(rows, reverse=query.get("reverse", False))
    for field, _, least in query["where"]:
        numbers = [key for key in keys if isinstance(rows[key][field], int | Decimal)]
        keys = [key for key in numbers if rows[key][field] >= least]
    for name in reversed(query["order"].split(",") if "order" in query else []):
        field, sign = name.removeprefix("-"), -1 if name.startswith("-") else 1
        keys.sort(key=lambda key: (rows[key][field] is None, sign * (rows[key][field] or 0)))
    return keys


class WithoutPositions(httpx.HTTPTransport):
    """Removes `after` from each page, as release 0.6.0 has none."""

    def handle_request(self, request):
        response = super().handle_request(request)
        if (request.method, request.url.path) != ("GET", "/v1/kv"):
            return response
        response.read()
        body = {name: one for name, one in response.json().items() if name != "after"}
        return httpx.Response(response.status_code, json=body)


class MixedFields(NodeTest):
    def test_every_page_before_the_failure_is_right(self):
        draw = random.Random(os.environ.get("ANKYLO_TEST_SEED", "1"))

        def connect():
            return self.connect(encode=ankylo.to_json)

        for _ in range(300 if IS_SWEEP else 25):
            rows = {
                f"{self.prefix}{number:03}": {
                    "group": draw.choice([1, 2, 2, 2, 3, None]),
                    "part": draw.choice([1, 2, 3, 3, None]),
                    "rank": draw.choice([draw.randrange(1000)] * 5 + [None]),
                    "n": draw.choice([draw.randrange(10)] * 4 + ["", "n/a", "tbd", "1 kg", None]),
                }
                for number in range(300)
            }
            odd = rows[draw.choice(list(rows))]
            fields = draw.sample(sorted(odd), draw.randint(0, 2))
            odd |= {field: Decimal(draw.choice(["2", "2.0", "500.5"])) for field in fields}
            connect().set_many(rows)
            order = draw.choice(
                [
                    None,
                    None,
                    "rank",
                    "-rank",
                    "group",
                    "-group,rank",
                    "group,-rank",
                    "group,part,rank",
                ]
            )
            query = {"order": order} if order else {"reverse": draw.random() < 0.5}
            where = [(field, ">=", 2) for field in draw.sample(sorted(odd), draw.randint(0, 2))]
            query |= {"prefix": self.prefix, "where": where}
            read = draw.choice([by_list, by_cursor, *[by_position] * bool(order)])
            found, expected = [], expected_keys(rows, query)
            try:
                for entry in read(connect, query):
                    found.append(entry.key)
            except InvalidError as error:
                self.assertTrue(fields, error)
                expected = expected[: len(found)]
            self.assertEqual(found, expected, (query, read.__name__, odd))

    def test_a_key_that_is_not_utf8_ends_the_check_of_a_page(self):
        keys = [base64.b64encode(self.prefix.encode() + bytes([255, one])) for one in range(5)]
        sets = [
            {"op": "set", "keyBase64": key.decode(), "value": {"n": n}}
            for key, n in zip(keys, [1, 1, "1.5", 1, 1], strict=True)
        ]
        self.db.request("POST", "/v1/txn", body={"mutations": sets})
        db = self.connect(encode=ankylo.to_json)
        for reverse in (False, True):
            query = {"prefix": self.prefix, "where": [("n", ">", 0)], "reverse": reverse}
            cursor = db.page(**query, limit=1).cursor
            cursor = db.page(**query, limit=1, cursor=cursor).cursor
            self.assertRaises(InvalidError, db.page, **query, cursor=cursor)

    def test_a_placeholder_hides_no_decimals_in_a_later_sort_field(self):
        db, prices = self.connect(encode=ankylo.to_json), ["n/a"] * 30 + [Decimal("99.5")]
        db.set_many({f"{self.prefix}{at}": {"a": 1, "b": one} for at, one in enumerate(prices)})
        self.assertRaises(InvalidError, db.page, self.prefix, order="a,-b")

    def test_a_page_is_checked_at_the_version_of_its_cursor(self):
        keys, db = self.fill(4), self.connect(encode=ankylo.to_json)
        db.set(keys[2], {"n": Decimal(2)})
        query = {"prefix": self.prefix, "where": [("n", ">=", 0)], "limit": 2}
        cursor = db.page(**query).cursor
        db.set(keys[2], {"n": 2})
        for one in (cursor, cursor.partition("~")[0]):
            self.assertRaisesRegex(InvalidError, "holds text", db.page, **query, cursor=one)

    def test_a_position_hides_no_decimal_in_a_descending_field(self):
        db, query = self.connect(encode=ankylo.to_json), {"order": "a,-b", "after": [1, 9, "k"]}
        db.set_many({f"{self.prefix}{b}": {"a": 1, "b": b} for b in (1, 2, 5)})
        self.assertEqual(len(db.page(self.prefix, **query).entries), 3)
        db.merge(f"{self.prefix}2", {"b": Decimal(2)})
        self.assertRaisesRegex(InvalidError, "holds text", db.page, self.prefix, **query)

    def test_times_are_checked_in_entries_without_the_sort_field(self):
        db = self.connect(encode=ankylo.to_json)
        noon = datetime(2030, 1, 1, 12, tzinfo=timezone.utc)
        db.set_many({f"{self.prefix}{n}": {"n": n, "at": noon} for n in (1, 2, 3, None)})
        query = {"prefix": self.prefix, "order": "n", "where": [("at", ">=", noon)], "limit": 2}
        self.assertEqual(len(db.page(**query, cursor=db.page(**query).cursor).entries), 2)
        db.merge(f"{self.prefix}None", {"at": "2030-01-01T09:00:00-05:00"})
        cursor = db.page(**query).cursor
        self.assertRaisesRegex(InvalidError, "holds text", db.page, **query, cursor=cursor)

    def test_sorted_pages_are_checked_without_positions(self):
        keys = self.fill(150)
        db = self.connect(encode=ankylo.to_json, transport=WithoutPositions(verify=NO_AUTHORITIES))
        query = {"prefix": self.prefix, "order": "n", "where": [("m", "!=", 1)]}
        for read in (by_list, by_cursor):
            self.assertEqual([one.key for one in read(lambda: db, query)], keys)
        db.merge(keys[-1], {"m": Decimal(1)})
        for read in (by_list, by_cursor):
            self.assertRaisesRegex(InvalidError, "holds text", list, read(lambda: db, query))

    def test_an_altered_cursor_reads_nothing_outside_the_range(self):
        keys, db = self.fill(6), self.connect(encode=ankylo.to_json)
        db.set_many({key: {"n": Decimal("7.5")} for key in (keys[0], keys[5])})
        query = {"start": keys[1], "end": keys[5], "where": [("n", ">", 0)], "limit": 2}
        for reverse, outside in ((False, keys[0]), (True, f"{keys[5]}z")):
            position = db.page(**query, reverse=reverse).cursor.partition("~")[0]
            cursor = f"{position}~{base64.urlsafe_b64encode(outside.encode()).decode()}"
            self.assertEqual(len(db.page(**query, reverse=reverse, cursor=cursor).entries), 2)

    def test_a_damaged_cursor_is_invalid(self):
        self.fill(4)
        db, query = self.connect(encode=ankylo.to_json), {"order": "n,tag", "limit": 2}
        cursor = db.page(self.prefix, **query).cursor
        self.assertEqual(len(self.db.page(self.prefix, **query, cursor=cursor).entries), 2)
        position = cursor.partition("~")[0]
        ends = ("é", "A", "MQ", "e30", base64.urlsafe_b64encode(b'["\xff",1,"k"]').decode())
        for one in ("~", cursor[:-3], *(f"{position}~{end}" for end in ends)):
            self.assertRaises(InvalidError, db.page, self.prefix, **query, cursor=one)

    def test_a_total_or_a_condition_finds_a_decimal_among_any_texts(self):
        db = self.connect(encode=ankylo.to_json)
        texts = ["", "-", "n/a", "tbd"] * 30 + [f"{number} kg" for number in range(2500)]
        db.set_many({f"{self.prefix}{at:04}": {"n": one} for at, one in enumerate([*texts, 5])})
        self.assertEqual(db.totals(self.prefix, sum="n").sum["n"], 5)
        query = {"where": [("n", "=", 5)], "order": "absent"}
        self.assertEqual(len(db.page(self.prefix, **query).entries), 1)
        for amount in ("-1.5", "0", "9.90", "Infinity", "-Infinity", "NaN"):
            db.set(f"{self.prefix}last", {"n": Decimal(amount)})
            with self.assertRaisesRegex(InvalidError, "holds text"):
                db.totals(self.prefix, sum="n")
            self.assertRaisesRegex(InvalidError, "holds text", db.page, self.prefix, **query)

    def test_the_check_keeps_to_the_limit_on_examined_entries_or_fails(self):
        with (
            start_node({"queryEntriesMax": 5000}, timeout=PATIENCE) as node,
            ankylo.Client(node.url, timeout=PATIENCE, encode=ankylo.to_json) as db,
            ankylo.Client(node.url, timeout=PATIENCE) as plain,
        ):
            rows = [
                {"state": "paid", "day": f"day {n:04}", "customer": n % 500, "n": n, "cents": n}
                for n in range(10_000)
            ]
            db.set_many({f"order/{one['n']:04}": one for one in rows})
            for fields in (["state", "day"], ["customer", "day"], ["n"], ["state", "cents"]):
                db.create_index("order/", fields)
            cents = ("cents", ">=", 0)
            for query in (
                {"where": [cents]},
                {"where": [cents], "reverse": True},
                {"where": [cents], "order": "-n"},
                {"where": [cents], "order": "n", "after": [9990, "order/9990"]},
                {"where": [cents, ("n", ">", 9900)]},
                {"where": [("customer", "=", 7)], "order": "-day"},
                {"where": [("state", "=", "paid")], "order": "cents"},
                {"order": "state,day"},
                {"order": "state,cents"},
                {"order": "state,day", "where": [("cents", ">=", 0)]},
            ):
                whole = {"prefix": "order/", **query}
                with self.subTest(query):
                    expected = list(by_list(lambda: plain, whole))
                    for read in (by_list, by_cursor):
                        found = islice(read(lambda: db, whole), READ_COUNT_MAX)
                        self.assertEqual(list(found), expected)
            # Only a scan could show that no entry of this tie has text.
            tied = {"prefix": "order/", "order": "state", "where": [cents], "limit": 5}
            self.assertRaisesRegex(InvalidError, "Create an index", db.page, **tied)
            db.create_index("order/", "cents")
            self.assertEqual(len(db.page(**tied).entries), 5)
            db.merge("order/3000", {"cents": Decimal("0.5")})
            self.assertRaisesRegex(InvalidError, "holds text", db.page, **tied)
