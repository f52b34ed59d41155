/**
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import {
  durationText,
  httpDate,
  oldestDetails,
  parseConditionVersion,
  parseDurationMs,
  parseMoment,
  parseTime,
  parseVersionstamp,
  timeText,
  versionNever,
  versionstampText,
} from "../../../server/formats/times.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("versionstampText() is 16 digits of the version and four zeros", () => {
  equal(versionstampText(0), "00000000000000000000");
  const digits = BigInt(1_790_000_000_000_000).toString(16).padStart(16, "0");
  equal(versionstampText(1_790_000_000_000_000), `${digits}0000`);
  equal(versionstampText(2 ** 32 + 0x0102), "00000001000001020000");
  equal(versionstampText(2 ** 32 - 1), "00000000ffffffff0000");
});

Deno.test("parseVersionstamp() undoes versionstampText(), and text order is version order", async () => {
  const version = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
  await fc.assert(fc.property(version, version, (left, right) => {
    equal(parseVersionstamp(versionstampText(left)), left);
    equal(left < right, versionstampText(left) < versionstampText(right));
  }));
});

for (
  const text of [
    "",
    "0",
    "0".repeat(19),
    "0".repeat(21),
    "f".repeat(16) +
    "0000",
    "00000000000000AB0000",
    " 0000000000000000000",
  ]
) {
  Deno.test(`parseVersionstamp() refuses "${text}"`, () =>
    equal(parseVersionstamp(text), undefined));
}

Deno.test("parseConditionVersion() takes any 20 digits, and knows which no commit has", () => {
  equal(parseConditionVersion("000000000000000a0000"), 10);
  for (const text of ["00000000000000000001", "f".repeat(20), "ffffffffffffffff0000"]) {
    equal(parseConditionVersion(text), versionNever);
  }
  for (const text of ["", "*", "F".repeat(20), "0".repeat(19), "0".repeat(21)]) {
    equal(parseConditionVersion(text), undefined);
  }
});

const second = 1_790_000_000_000_000;
const largest = Number.MAX_SAFE_INTEGER;

const cases: [string, number | undefined][] = [
  ["2026-09-21T14:13:20Z", second],
  ["2026-09-21t14:13:20z", second],
  ["2026-09-21T14:13:20.5Z", second + 500_000],
  ["2026-09-21T14:13:20.000001Z", second + 1],
  ["2026-09-21T16:13:20+02:00", second],
  ["2026-09-21T08:43:20.25-05:30", second + 250_000],
  ["2024-02-29T00:00:00Z", 1_709_164_800_000_000],
  ["1970-01-01T00:00:00Z", 0],
  ["1969-12-31T23:59:59Z", 0],
  ["0050-01-01T00:00:00Z", 0],
  ["9999-12-31T23:59:59Z", largest],
  ["2026-02-29T00:00:00Z", undefined],
  ["2026-13-01T00:00:00Z", undefined],
  ["2026-00-01T00:00:00Z", undefined],
  ["2026-09-21T24:00:00Z", undefined],
  ["2026-09-21T14:60:00Z", undefined],
  ["2026-09-21T14:13:60Z", undefined],
  ["2026-09-21T14:13:20.000000999Z", 1_790_000_000_000_000],
  ["2026-09-21T14:13:20.0000000001Z", undefined],
  ["2026-09-21T14:13:20.Z", undefined],
  ["2026-09-21T14:13:20", undefined],
  ["2026-09-21T14:13:20+24:00", undefined],
  ["2026-09-21 14:13:20Z", second],
  ["2026-09-21", undefined],
  ["", undefined],
];
for (const [text, version] of cases) {
  Deno.test(`parseTime() reads ${text} as ${version}`, () => equal(parseTime(text), version));
}

Deno.test("parseTime() reads what timeText() writes, for every version", async () => {
  await fc.assert(fc.property(fc.integer({ min: 0, max: largest }), (version) => {
    equal(parseTime(timeText(version)), version);
  }));
  equal(timeText(second + 1), "2026-09-21T14:13:20.000001Z");
  equal(timeText(second + 999_999), "2026-09-21T14:13:20.999999Z");
});

Deno.test("parseMoment() takes versionstamps and times", () => {
  equal(parseMoment("000000000000004d0000"), 77);
  equal(parseMoment("1970-01-01T00:00:00.000077Z"), 77);
  equal(parseMoment("ffffffffffffffff0000"), undefined);
});

Deno.test("oldestDetails() shows a version as versionstamp and as time", () => {
  deepEqual(oldestDetails(second), {
    oldest: "00065bfeda25e0000000",
    oldestTime: "2026-09-21T14:13:20.000000Z",
  });
  equal(oldestDetails(undefined), undefined);
});

const durations: [string, number | undefined][] = [
  ["0ms", 0],
  ["500ms", 500],
  ["5s", 5_000],
  ["1m", 60_000],
  ["2h", 7_200_000],
  ["30d", 2_592_000_000],
  ["5", undefined],
  ["s", undefined],
  ["-1s", undefined],
  ["1.5s", 1_500],
  ["1 s", 1_000],
  ["5S", 5_000],
  ["1234567890s", 1_234_567_890_000],
  ["10min", 600_000],
  ["1w", 604_800_000],
  ["0.1ms", 1],
  ["0", 0],
  ["1h30m", 5_400_000],
  ["1.5h", 5_400_000],
  ["1 hour 30 minutes", 5_400_000],
  ["1h+30m", 5_400_000],
  ["PT1H30M", 5_400_000],
  ["1h30m0s", 5_400_000],
  ["", undefined],
  ["1M", undefined],
  ["P1M", undefined],
  ["PT", undefined],
  ["1y", undefined],
  ["1,5h", undefined],
  ["1h30", undefined],
  ["1m1h", undefined],
  ["1h1h", undefined],
  ["1constructor", undefined],
  ["999999999999999d", undefined],
];
for (const [text, ms] of durations) {
  Deno.test(`parseDurationMs() reads ${text} as ${ms}`, () => equal(parseDurationMs(text), ms));
}

Deno.test("durationText() has the largest unit without a rest, and is read back", () => {
  const want: [number, string][] = [
    [0, "0s"],
    [1, "1ms"],
    [1_500, "1500ms"],
    [90_000, "90s"],
    [600_000, "10m"],
    [7_200_000, "2h"],
    [86_400_000, "1d"],
  ];
  for (const [ms, text] of want) {
    equal(durationText(ms), text);
    equal(parseDurationMs(text), ms);
  }
  equal(durationText(1.6), "2ms");
});

Deno.test("httpDate() keeps apart times that share a place in its cache", () => {
  for (const seconds of [0, 1_024, 0, 2 ** 32, 1_790_000_000]) {
    equal(httpDate(seconds), new Date(seconds * 1_000).toUTCString());
  }
});

Deno.test("parseMoment() reads the times that people and programs write", () => {
  const nowMs = second / 1_000 + 600_000;
  const forms = [
    "10 minutes ago",
    "10+minutes+ago",
    "10m",
    "-10m",
    "now-10m",
    "1790000000",
    "@1790000000.0",
    "1790000000000",
    "1790000000000000",
    "1790000000000000999",
    "2026-09-21 16:13:20+02",
    "2026-09-21T16:13:20 02:00",
    "2026-09-21+16:13:20++02:00",
    "2026-09-21+12:13:20+-02:00",
    "2026-09-21 16:13:20 +0200 CEST",
    "2026-09-21T16:13:20+02:00[Europe/Berlin]",
    "2026-09-21T14:13:20,000000000+00:00",
    "Mon, 21 Sep 2026 14:13:20 GMT",
  ];
  for (const text of forms) equal(parseMoment(text, nowMs), second, text);
  for (
    const text of [
      "0",
      "5",
      "20260921",
      "20260921141320",
      "00065bfeda25e000",
      "2026-09-21 14:13 20",
      "2026-09-21 14:13 CST",
      "2026-09-21 14:13",
    ]
  ) {
    equal(parseMoment(text, nowMs), undefined, text);
  }
  equal(parseMoment("10m"), undefined);
});
