import { deepEqual, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { preview } from "./preview.ts";

async function columnOf(cells: readonly string[], flags: string) {
  const input = `id,v\n${cells.map((cell, index) => `${index},"${cell}"\n`).join("")}`;
  const found = await preview([Buffer.from(input)], `--key {id} ${flags}`);
  return { ...found, values: found.first.map(({ preview }) => JSON.parse(preview).v) };
}

Deno.test("import reads amounts with --amounts or a declared type, and otherwise advises it", async () => {
  const columns: readonly (readonly [string[], (number | null)[]])[] = [
    [
      [" $1,250.00 ", " $(80.50)", "($5)", "-$3", "$-3", " $-   ", "(7)", "4", "", "$2,000"],
      [1250, -80.5, -5, -3, -3, 0, -7, 4, null, 2000],
    ],
    [
      ["1.250,50 €", "3,7\u00a0€", "-   €", "12,- €", "5,00- €", "1.000 €"],
      [1250.5, 3.7, 0, 12, -5, 1000],
    ],
    [["12%", "7.5 %", "(0.25%)", "150%", "0"], [0.12, 0.075, -0.0025, 1.5, 0]],
    [["CHF 1'250.00", "3 CHF"], [1250, 3]],
    [["₹1,25,000.50"], [125000.5]],
    [["R$ 1.234,56"], [1234.56]],
  ];
  for (const [cells, values] of columns) {
    match((await columnOf(cells, "")).stderr, /to convert it, use --amounts/);
    for (const flags of ["--amounts", "--types v=number"]) {
      const found = await columnOf(cells, flags);
      deepEqual([found.exitCode, found.values], [0, values], found.stderr);
      match(found.stderr, /has amounts: .* becomes /);
    }
  }
});

Deno.test("import never merges currencies, or percentages with plain numbers", async () => {
  for (const cells of [["$5", "€5"], ["US$5", "CA$5"], ["5%", "5"], ["5", "5%"], ["$5", "5%"]]) {
    const inferred = await columnOf(cells, "--amounts");
    deepEqual(inferred.values, cells);
    match(inferred.stderr, /mixes currencies or units/);
    for (const flags of ["--types v=number", "--types *=number --decimal point"]) {
      const { exitCode, stderr } = await columnOf(cells, flags);
      equal(exitCode, 1);
      match(stderr, /^line \d: .*mixes currencies or units/m);
    }
  }
});

Deno.test("import guesses no amount that has two readings or none", async () => {
  for (const cell of ["$1,250", "1.250 €"]) {
    const { exitCode, stderr } = await columnOf([cell], "--amounts");
    equal(exitCode, 1);
    match(stderr, /--decimal comma, --decimal point/);
  }
  deepEqual((await columnOf(["1.250 €"], "--amounts --decimal comma")).values, [1250]);
  for (const cell of ["5 M€", "$1.2M", "($5", "-$-5", "$5%", "$1,23,4", "SKU 12", "$5-10", "$"]) {
    deepEqual((await columnOf([cell], "--amounts")).values, [cell]);
  }
});
