import { equal } from "node:assert/strict";
import { calculate, integerPart } from "../../../../sharding/shard/model/decimal.ts";
import { exactResult } from "../commands/command_model.ts";

Deno.test("calculate() is exact, or has no result", () => {
  for (
    const [left, right, sum] of [
      ["9007199254740993", "1", "9007199254740994"],
      ["0.1", "0.2", "0.3"],
      ["19.90", "0.10", "20"],
      ["-0", "-0", "0"],
      ["1e21", "1", "1000000000000000000001"],
      ["999999999999999999999", "1", "1000000000000000000000"],
      ["1e308", "1e308", undefined],
      ["1", "1e-1024", undefined],
      ["1", "1e-99999999999", undefined],
      ["1", "0e99999999999", undefined],
      ["1", "01", undefined],
    ] as const
  ) equal(calculate("add", left, right), sum);
});

Deno.test("calculate() agrees with the command model", () => {
  const numbers = "0 -1 1.50 1e-7 -0.000001 5e-324 1E+21 -1.5e300 18446744073709551615".split(" ");
  for (const op of ["add", "min", "max"] as const) {
    for (const left of numbers) {
      for (const right of numbers) {
        equal(calculate(op, left, right), exactResult(op, [left, right]));
      }
    }
  }
});

Deno.test("integerPart() reads every spelling", () => {
  for (const text of ["90071992547409930", "9007199254740993e1", "0.090071992547409930999E+18"]) {
    equal(integerPart(text), 90071992547409930n);
    equal(integerPart(`-${text}`), -90071992547409930n);
  }
});
