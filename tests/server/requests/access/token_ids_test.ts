import { deepEqual } from "node:assert/strict";
import { createHmac } from "node:crypto";
import { namingKeyOf, withNames } from "../../../../server/requests/access/token_ids.ts";

Deno.test("withNames() derives the IDs of release 0.3.0, at every block boundary", () => {
  const named = { name: "ada", token: "three" };
  for (const secret of ["", "é\r\nü", ...[16, 52, 53, 54, 64].map((size) => "s".repeat(size))]) {
    for (const size of [1, 32, 55, 56, 63, 64, 65, 119, 120, 512]) {
      const token = "0123456".repeat(size).slice(0, size);
      const digest = createHmac("sha256", `token name ${secret}`).update(token).digest("hex");
      deepEqual(withNames([named, { name: "", token }], namingKeyOf(secret)), [named, {
        name: `file-${digest.slice(0, 12)}`,
        token,
      }]);
    }
  }
});
