import { deepEqual, equal, ok } from "node:assert/strict";
import { mock } from "node:test";
import {
  minuteMs,
  other,
  RequestStatistics,
  rowCountMax,
  rowId,
  type RowName,
  rowName,
  type Totals,
} from "../../../server/telemetry/request_statistics.ts";
import { sumBy } from "../../../storage/env/mod.ts";

const call = (cost: number): Totals => ({
  cost,
  calls: 1,
  timeMs: 0,
  examined: 0,
  bytes: 0,
  refusals: 0,
});
const scan = rowId(["a", "a", "listKeys", "order/*", "where state=?"]);

const floods: Readonly<Record<string, readonly [(at: number) => RowName, RowName]>> = {
  prefixes: [(at) => ["b", "b", "getKey", `user/${at}/*`, ""], ["b", "b", "getKey", "user/*", ""]],
  queries: [(at) => ["b", "b", "listKeys", "*", `where f${at}`], ["b", "b", "listKeys", "", other]],
  tokens: [(at) => [`${at}`, "b", "getKey", "*", ""], [other, other, other, "", other]],
};

for (const [kind, [nameOf, merged]] of Object.entries(floods)) {
  Deno.test(`RequestStatistics merges many ${kind}, and keeps the costly row and the sums`, () => {
    const statistics = new RequestStatistics();
    for (let at = 0; at < 5_000; at++) {
      if (at % 1_000 === 700) statistics.add(scan, call(2_000), 0);
      statistics.add(rowId(nameOf(at)), call(30), 0);
    }
    const rows = statistics.recent(0, { windowMs: minuteMs });
    deepEqual(rowName(rows[0][0]), merged);
    deepEqual(rows[1], [scan, { ...call(10_000), calls: 5 }]);
    equal(sumBy(rows, ([, { calls }]) => calls), 5_005);
    ok(statistics.take().length <= rowCountMax);
  });
}

Deno.test("RequestStatistics decodes few rows while thousands of tokens take turns", () => {
  const statistics = new RequestStatistics();
  const parse = mock.method(JSON, "parse");
  try {
    for (let at = 0; at < 5_000; at++) statistics.add(rowId(floods.tokens[0](at)), call(30), 0);
  } finally {
    parse.mock.restore();
  }
  ok(parse.mock.callCount() < 100, `${parse.mock.callCount()} rows were decoded`);
});

Deno.test("RequestStatistics finds a token that spreads its load, among thousands of others", () => {
  const statistics = new RequestStatistics();
  for (let at = 0; at < 5_000; at++) {
    const isSpreader = at % 10 === 0;
    statistics.add(rowId(floods[isSpreader ? "prefixes" : "tokens"][0](at)), call(30), 0);
  }
  const rows = statistics.recent(0, { windowMs: minuteMs, tokenId: "b" });
  deepEqual(rowName(rows[0][0]), floods.prefixes[1]);
  equal(sumBy(rows, ([, { calls }]) => calls), 500);
});

Deno.test("RequestStatistics reports a window of one token, and drops old minutes", () => {
  const statistics = new RequestStatistics();
  for (let minute = 0; minute <= 100; minute++) statistics.add(scan, call(1), minute * minuteMs);
  statistics.add(rowId(["ab", "a", "getKey", "*", ""]), call(1), 100 * minuteMs);
  deepEqual(
    statistics.recent(100.5 * minuteMs, { windowMs: 5 * minuteMs, tokenId: "a" }),
    [[scan, { ...call(6), calls: 6 }]],
  );
  equal(statistics.take().length, 17);
});
