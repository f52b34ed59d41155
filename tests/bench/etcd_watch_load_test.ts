import { equal, throws } from "node:assert/strict";
import { checkResponse } from "./etcd_watch_load.ts";

function response(...numbers: number[]): Uint8Array {
  const events = numbers.flatMap((number) => [0x5a, 5, 0x12, 3, 0x2a, 1, 0x30 + number]);
  return Uint8Array.of(0x10, 7, ...events);
}

Deno.test("checkResponse() accepts each event once and in order, and nothing else", () => {
  const next = new Map<number, number>();
  throws(() => checkResponse(response(0), next), /unknown/);
  equal(checkResponse(Uint8Array.of(0x10, 7, 0x18, 1), next), 1);
  equal(checkResponse(response(0, 1), next), 2);
  throws(() => checkResponse(response(1), next), /event 1 instead of 2/);
  throws(() => checkResponse(response(3), next), /event 3 instead of 2/);
  throws(() => checkResponse(Uint8Array.of(0x10, 7, 0x20, 1), next), /canceled/);
});
