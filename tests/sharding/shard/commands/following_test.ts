import { deepEqual, equal } from "node:assert/strict";
import {
  decodeFollowing,
  encodeFollowing,
  isFollowing,
  nothingFollowed,
} from "../../../../sharding/shard/commands/following.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";

Deno.test("isFollowing() is true once a worker has brought something", () => {
  equal(isFollowing(undefined), false);
  equal(isFollowing(nothingFollowed), false);
  equal(isFollowing({ ...nothingFollowed, worker: 1 }), true);
});

Deno.test("decodeFollowing() gives back the place", () => {
  const place = { whole: 1, position: 2, target: 3, worker: 4, importCount: 2 ** 50 };
  const out = new ByteWriter();
  encodeFollowing(out, place);
  deepEqual(decodeFollowing(new ByteReader(out.view())), place);
});
