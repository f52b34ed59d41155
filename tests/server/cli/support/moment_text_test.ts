import { equal, match } from "node:assert/strict";
import { readMoment } from "../../../../server/cli/support/moment_argument.ts";
import { momentText, reachText, zoneText } from "../../../../server/cli/support/moment_text.ts";
import { timeText } from "../../../../server/formats/times.ts";

/** A time by the clock of this machine, as answers have it. */
const at = (day: number, hour: number, minute = 0, second = 0, micros = 0) =>
  timeText(new Date(2026, 11, day, hour, minute, second).getTime() * 1_000 + micros);
const nowMs = Date.parse(at(16, 14, 5, 7));

Deno.test("momentText() prints what `--to` reads", () => {
  equal(momentText(at(3, 3, 0, 0, 7)), "2026-12-03 03:00:00.000007");
  const version = Date.parse(at(3, 3)) * 1_000;
  equal(
    JSON.stringify(readMoment("2026-12-03 03:00:00", nowMs)),
    `{"kind":"version","version":${version}}`,
  );
  match(zoneText(nowMs), /^[+-]\d\d:\d\d$/);
});

Deno.test("reachText() says what can be had, and what is missing in between", () => {
  const gap = { from: at(9, 14, 5, 7), to: at(9, 14, 31, 40) };
  equal(
    reachText({ from: at(3, 3), to: at(16, 14, 5, 6), gaps: [gap] }, nowMs),
    "2026-12-03 03:00:00 to now, except 2026-12-09 14:05:07 to 2026-12-09 14:31:40",
  );
  equal(
    reachText({ from: at(3, 3), to: at(16, 13, 5, 7), gaps: [] }, nowMs),
    "2026-12-03 03:00:00 to 2026-12-16 13:05:07 (1h ago)",
  );
  match(reachText({ from: null, to: null, gaps: [] }, nowMs), /^none yet/);
  match(reachText({ from: at(3, 3), to: at(3, 3), gaps: [] }, nowMs), /^only 2026-12-03 03:00:00 /);
  const many = reachText({ from: at(3, 3), to: at(15, 1), gaps: Array(8).fill(gap) }, nowMs);
  match(many, /except 3 older gaps and 2026-12-09/);
});

Deno.test("reachText() begins with the first moment that can be asked for", () => {
  match(
    reachText({ from: at(3, 3, 0, 0, 1), to: at(15, 1), gaps: [] }, nowMs),
    /^2026-12-03 03:00:00\.000001 to/,
  );
});

Deno.test("reachText() shows a span within one second exactly", () => {
  const span = { from: at(3, 3, 0, 0, 100_000), to: at(3, 3, 0, 0, 900_000), gaps: [] };
  match(reachText(span, nowMs), /^2026-12-03 03:00:00\.1\d* to 2026-12-03 03:00:00\.9/);
});
