import { deepEqual, equal } from "node:assert/strict";
import { readJson } from "../../../../../server/api/dashboard/core/ask.js";
import {
  groupsCsv,
  meanText,
  sortGroups,
  splitFields,
} from "../../../../../server/api/dashboard/core/groups.js";
import { csvHeaders } from "../../../../../server/api/dashboard/core/result_columns.js";

Deno.test("groupsCsv() has a column for each field and total, with exact numbers", () => {
  const groups = readJson(
    '[{"value":["=1",null],"count":2,"sum":{"\\"Net sales\\"":12345678901234567891},"avg":{"a":null}}]',
  );
  equal(
    groupsCsv(groups, splitFields('"City, state",kind')),
    '\ufeff"City, state","kind","count","sum(Net sales)","avg(a)"\r\n' +
      `"'=1",,2,12345678901234567891,\r\n`,
  );
});

Deno.test("csvHeaders() keeps quotes only where a header would name another field", () => {
  deepEqual(csvHeaders(['"Row ID"', 'a."b c"', '"x.y"', "x.y"]), [
    "Row ID",
    "a.b c",
    '"x.y"',
    "x.y",
  ]);
});

Deno.test("sortGroups() compares numbers by value, and puts missing values last", () => {
  const sorted = (isDescending: boolean) =>
    JSON.stringify(sortGroups(readJson('[null,"a",10,9.50,true]'), {
      valueOf: (value: unknown) => value,
      isDescending,
    }));
  deepEqual([sorted(false), sorted(true)], ['[true,9.50,10,"a",null]', '["a",10,9.50,true,null]']);
});

Deno.test("meanText() rounds fractions, but neither to zero nor a large integer", () => {
  const means = readJson("[12.3456,0.00012345,12345678901234567891]");
  deepEqual(means.map(meanText), ["12.35", "0.000123", "12345678901234567891"]);
});
