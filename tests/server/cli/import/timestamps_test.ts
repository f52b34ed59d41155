import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { unwrapMongo } from "../../../../server/cli/import/json_wrappers.ts";
import * as fc from "../../../support/fast_check.ts";
import { preview } from "./preview.ts";

const dateOf = (json: string): string => JSON.parse(unwrapMongo(`{"$date":${json}}`));
const long = (ms: bigint): string => dateOf(`{"$numberLong":"${ms}"}`);

Deno.test("every form of a MongoDB date becomes the same text", () => {
  for (
    const json of [
      '"2026-03-01T10:00:00.1Z"',
      '"2026-03-01T10:00:00.100Z"',
      '"2026-03-01T10:00:00.100000Z"',
      '"2026-03-01T11:00:00.10+01:00"',
      '"2026-02-28T23:30:00.1-1030"',
      '{"$numberLong":"1772359200100"}',
      "1772359200100",
      "1.7723592001E12",
    ]
  ) equal(dateOf(json), "2026-03-01T10:00:00.100Z", json);
  equal(long(-1n), "1969-12-31T23:59:59.999Z");
  equal(dateOf('"0001-01-01T00:00:00Z"'), "0001-01-01T00:00:00.000Z");
  equal(long(253_402_300_800_000n), "Y000010000 +010000-01-01T00:00:00.000Z");
  equal(long(2n ** 63n - 1n), "Y292278994 +292278994-08-17T07:12:55.807Z");
  const notes: string[] = [];
  equal(unwrapMongo('{"$date":"2026-02-30"}', (note) => notes.push(note)), '"2026-02-30"');
  match(notes.join(), /invalid/);
});

Deno.test("MongoDB dates sort as text in the order of time, and agree with Date", async () => {
  const ms = fc.tuple(fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n), fc.nat(24))
    .map(([value, shift]) => value >> BigInt(shift));
  await fc.assert(fc.property(ms, ms, (a, b) => {
    equal(long(a) < long(b), a < b);
    const date = new Date(Number(a));
    if (Number.isNaN(date.getTime())) return;
    equal(long(a).split(" ").at(-1), date.toISOString());
    equal(dateOf(`"${date.toISOString()}"`), long(a));
  }));
});

Deno.test("import advises the type timestamp for times that do not sort as text", async () => {
  const run = (cells: readonly string[], flags = "") =>
    preview([Buffer.from(`at\n${cells.join("\n")}\n`)], `--format pg-csv --key {#} ${flags}`);
  const ascending = [
    "-infinity",
    "0044-03-15 12:00:00+00:53:28 BC",
    "2026-10-25 02:30:00+02",
    "2026-10-25 02:10:00.5+01",
    "10000-01-01 00:00:00+00",
    "infinity",
  ];
  const { first } = await run(ascending, "--types at=timestamp");
  const values = first.map(({ preview }) => JSON.parse(preview).at);
  deepEqual([values.toSorted(), values[3]], [values, "2026-10-25T01:10:00.500000Z"]);
  equal(values.length, ascending.length);
  for (const cells of [ascending.slice(2, 4), ["2026-01-01T00:00:00Z", "2026-01-01T00:00:00.1Z"]]) {
    match((await run(cells)).stderr, /--types at=timestamp/);
  }
  for (const zone of ["", "+00"]) {
    const cells = [`2026-01-01 00:00:00${zone}`, `2026-01-01 00:00:00.1${zone}`];
    doesNotMatch((await run(cells)).stderr, /timestamp/);
  }
  equal((await run(["03/01/2026"], "--types at=timestamp")).exitCode, 1);
});

Deno.test("import reports dates in other notations, and its advice converts them", async () => {
  const run = (cells: readonly string[], flags = "") => {
    const csv = `id,at\n${cells.map((cell, at) => `${at},"${cell}"\n`).join("")}`;
    return preview([Buffer.from(csv)], `--key {id} ${flags}`);
  };
  const cases: readonly (readonly [cells: string[], expected: string[]])[] = [
    [["3/1/2024", "12/25/2023 12:05 AM"], ["2024-03-01T00:00", "2023-12-25T00:05"]],
    [["01.03.2024 14:30", "25.12.99"], ["2024-03-01T14:30", "1999-12-25T00:00"]],
    [["1-Mar-24", "March 2nd, 2024 1:00 pm"], ["2024-03-01T00:00", "2024-03-02T13:00"]],
    [["Fri, 01 Mar 2024 10:00:00 +0100"], ["2024-03-01T09:00"]],
    [["2024/10/01", "2024/3/1"], ["2024-10-01T00:00", "2024-03-01T00:00"]],
    [["2024-03-01", "13/01/2024"], ["2024-03-01T00:00", "2024-01-13T00:00"]],
  ];
  for (const [cells, expected] of cases) {
    const [, advice] = /to convert it, use (.*)/.exec((await run(cells)).stderr) ?? [];
    const { first } = await run(cells, advice);
    deepEqual(first.map(({ preview }) => JSON.parse(preview).at.slice(0, 16)), expected);
  }
  match((await run(["3/1/2024"])).stderr, /--date-order dmy .* --date-order mdy/);
  match((await run(["3/1/2024"], "--types at=timestamp")).stderr, /needs --date-order/);
  for (const cell of ["12/25/2024", "30/2/2024"]) {
    equal((await run([cell], "--types at=timestamp --date-order dmy")).exitCode, 1);
  }
  equal((await run(["3/1/2024"], "--date-order dmy")).exitCode, 2);
  for (const cells of [["1.2.24", "10.0.0.1", "50/50/2024"], ["2024/03/01", "2024/10/01"]]) {
    doesNotMatch((await run(cells)).stderr, /timestamp/);
  }
});

Deno.test("import reports JSON times that do not sort as text, and converts declared fields", async () => {
  const run = (lines: readonly string[], flags = "--key {#}") =>
    preview([Buffer.from(`${lines.join("\n")}\n`)], flags);
  const record = (at: string) => `{"n":1.0,"e":[{"x":{},"at":"${at}"}]}`;
  const whole = record("2026-03-01T10:00:00Z");
  for (const other of ["2026-03-01T10:00:00.1Z", "2026-03-01T11:00:00+02:00", "3/1/2026"]) {
    match((await run([whole, record(other)])).stderr, /line 2 .*--types e\.at=timestamp/);
  }
  const late = [...Array(1_200).fill(whole), ...Array(101).fill(record("2026-03-01T10:00:00.1Z"))];
  match((await run(late)).stderr, /e\.at=timestamp/);
  doesNotMatch((await run([whole, record("2026-04-01T10:00:00Z")])).stderr, /timestamp/);

  const flags = "--key {#} --types e.at=timestamp";
  const converted = await run([record("2026-03-01T11:00:00.1+02:00"), '{"e":{"at":null}}'], flags);
  deepEqual(converted.entries, [
    `1 ${record("2026-03-01T09:00:00.100000Z")}`,
    '2 {"e":{"at":null}}',
  ]);
  equal((await run([record("soon")], flags)).exitCode, 1);
  const keyed = await run(['{"at":"2026-03-01T11:00+01"}'], "--key {at} --types at=timestamp");
  equal(keyed.first[0].key, "2026-03-01T10:00:00.000000Z");
  match((await run([whole], "--key {#} --types typo=timestamp")).stderr, /no record .* typo/);
  for (const refused of ["--key {#} --types n=string", "--types at=timestamp"]) {
    equal((await run([whole], refused)).exitCode, 2);
  }
});
