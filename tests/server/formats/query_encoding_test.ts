/**
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { normalizeQuery } from "../../../server/formats/query_encoding.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("+ is a space only in a form-encoded value, and doubt is reported", () => {
  const cases: [given: string, normalized: string, isAmbiguous: boolean][] = [
    ["my+docs%2F", "my%20docs%2F", false],
    ["a%3db+c%2B", "a%3db%20c%2B", false],
    ["a%3A+b", "a%3A%20b", false],
    ["c++/", "c++/", false],
    ["tel=+43", "tel=+43", false],
    ["a%2F+%20", "a%2F+%20", false],
    ["my+docs", "my+docs", true],
    ["a:b+c", "a:b+c", true],
    ["a%2Fb:c+d", "a%2Fb:c+d", true],
    ["a+b&end=%2F", "a+b&end=%2F", true],
    ["Kö😀", "K%C3%B6%F0%9F%98%80", false],
  ];
  for (const [given, normalized, isAmbiguous] of cases) {
    const { query, ambiguous } = normalizeQuery(`prefix=${given}`, "auto");
    deepEqual([query, ambiguous !== undefined], [`prefix=${normalized}`, isAmbiguous]);
  }
});

Deno.test("a form-encoded value is read exactly or reported as ambiguous", async () => {
  await fc.assert(fc.property(fc.string(), (prefix) => {
    const given = new URLSearchParams({ prefix }).toString();
    const { query, ambiguous } = normalizeQuery(given, "auto");
    equal(decodeURIComponent(query) === `prefix=${prefix}`, ambiguous === undefined);
    equal(decodeURIComponent(normalizeQuery(given, "space").query), `prefix=${prefix}`);
    deepEqual(normalizeQuery(query, "plus"), { query, ambiguous: undefined });
  }));
});

Deno.test("a time keeps its offset and its spaces under every setting", () => {
  const cases = [
    ["2026-01-02T10:00:00+02:00", "2026-01-02T10:00:00+02:00"],
    ["2026-01-02T10%3A00%3A00+02%3A00", "2026-01-02T10:00:00+02:00"],
    ["2026-01-02T10:00:00.5%2002:00", "2026-01-02T10:00:00.5+02:00"],
    ["2026-01-02+10%3A00%3A00+%2B02%3A00", "2026-01-02 10:00:00 +02:00"],
    ["2026-01-02%2010:00:00%20+02:00", "2026-01-02 10:00:00 +02:00"],
    ["10+minutes+ago", "10 minutes ago"],
  ];
  for (const meaning of ["auto", "plus", "space"] as const) {
    for (const [given, time] of cases) {
      const { query, ambiguous } = normalizeQuery(`at=${given}`, meaning);
      deepEqual([decodeURIComponent(query), ambiguous], [`at=${time}`, undefined]);
    }
  }
});
