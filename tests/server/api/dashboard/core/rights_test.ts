import { deepEqual, equal } from "node:assert/strict";
import { may, maySome, rightsInWords } from "../../../../../server/api/dashboard/core/rights.js";

const who = {
  rights: [{ prefix: "shop/", can: "write" }, { prefixBase64: btoa("\xc3"), can: "read" }],
};

Deno.test("may() goes by level and by the bytes of a prefix", () => {
  deepEqual(["read", "write", "admin"].map((level) => may(who, level, "shop/a")), [
    true,
    true,
    false,
  ]);
  deepEqual(["shop", "", "ä", "€"].map((key) => may(who, "read", key)), [
    false,
    false,
    true,
    false,
  ]);
});

Deno.test("maySome() finds rights above and below a beginning", () => {
  deepEqual(["", "sh", "shop/a", "so"].map((start) => maySome(who, "write", start)), [
    true,
    true,
    true,
    false,
  ]);
  equal(maySome(who, "admin"), false);
});

Deno.test("rightsInWords() names all keys", () => {
  equal(
    rightsInWords({ rights: [who.rights[0], { prefix: "", can: "read" }] }),
    "write on shop/, read on all keys",
  );
});
