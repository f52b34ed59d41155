import { equal, notEqual } from "node:assert/strict";
import { secureRandom } from "../../../storage/env/random_system.ts";

Deno.test("secureRandom.bytes() returns other bytes each time", () => {
  equal(secureRandom.bytes(16).length, 16);
  notEqual(secureRandom.bytes(16).toHex(), secureRandom.bytes(16).toHex());
});
