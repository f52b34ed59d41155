import { deepEqual, equal } from "node:assert/strict";
import { decodeCheck, encodeCheck } from "../../../../sharding/shard/commands/check.ts";
import { isHeldBy, leaseCheckOf } from "../../../../sharding/shard/commands/holder_check.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";

Deno.test("isHeldBy() accepts the acquiring write, and local renewals that name the token", () => {
  const written = (version: number, writer: string) => {
    const out = new ByteWriter();
    encodeHead(out, { contentType: "text/plain", expiry: 99, writer });
    return { version, bytes: out.copy() };
  };
  const label = "lock 000000000000001a0000";
  equal(isHeldBy(0x1a, written(0x1a, "n1/")), true);
  equal(isHeldBy(0x1a, written(0x30, `n1/app\n${label}`)), true);
  equal(isHeldBy(0x1a, undefined), false);
  equal(isHeldBy(0x1a, written(0x30, "n1/app")), false);
  equal(isHeldBy(0x19, written(0x30, `n1/app\n${label}`)), false);
  equal(isHeldBy(0x1a, written(0x30, `n1/app\n${label}\nwest`)), false, "over a link");
});

Deno.test("checks of locks and leases keep their encoding", () => {
  const lease = "0123456789abcdef01234567";
  for (const [check, form] of [[{ key: "k", token: 7 }, 4], [leaseCheckOf(lease), 5]] as const) {
    const out = new ByteWriter();
    encodeCheck(out, check);
    equal(out.view()[2 + check.key.length], form);
    deepEqual(decodeCheck(new ByteReader(out.view())), check);
  }
});
