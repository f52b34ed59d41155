import { throws } from "node:assert/strict";
import { Ledger } from "./ledger.ts";

Deno.test("Ledger rejects every kind of wrong history", () => {
  const ledger = new Ledger();
  for (const version of [10, 20]) {
    Object.assign(ledger.begin(["a"]), { outcome: "acknowledged", version });
  }
  ledger.begin(["a"]).outcome = "refused";
  ledger.begin(["a", "b"]);
  const check = (text: string, after = 99): void =>
    ledger.check(new Map([["a", text]]), (version) => version > after);
  check("0,1,");
  check("0,", 10);
  throws(() => check("0,"), /Lost/);
  throws(() => check("0,1,1,"), /twice/);
  throws(() => check("1,0,"), /reordered/);
  throws(() => check("0,1,2,"), /although refused/);
  throws(() => check("0,1,3,"), /Partly/);
  ledger.checkExport(["a=0,1,"], (version) => version > 10);
  throws(() => ledger.checkExport(["a=0,"], (version) => version > 10), /Not exported/);
  ledger.beginRead("a", "get")("0,");
  throws(() => check("0,1,"), /Stale/);
});
