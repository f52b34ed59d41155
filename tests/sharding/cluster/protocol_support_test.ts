import { equal } from "node:assert/strict";
import { olderMember } from "../../../server/backup/archiver.ts";
import { whyUnknown } from "../../../sharding/cluster/parts.ts";
import { FakeCluster } from "./admin_fixture.ts";

for (const isMade of [true, false]) {
  Deno.test(`An older member is found ${isMade ? "after" : "before"} the member list is applied`, async () => {
    const { parts, channel } = await FakeCluster.open(undefined, { isMade });
    equal(whyUnknown(parts, 9), undefined);
    equal(olderMember(parts, 9), undefined);
    channel.protocols.set(3, 8);
    equal(whyUnknown(parts, 9), "n3 runs an older version");
    equal(olderMember(parts, 9)?.name, "n3");
    channel.connected.delete(3);
    equal(whyUnknown(parts, 8), "n3 is unreachable");
  });
}

Deno.test("whyUnknown() considers a later member that is only in the log so far", async () => {
  const { parts, channel, meta } = await FakeCluster.open(undefined, { isMade: false });
  meta.membership = { ...meta.membership, learners: [4] };
  equal(whyUnknown(parts, 9), "node 4 is unreachable");
  channel.connected.add(4);
  equal(whyUnknown(parts, 9), undefined);
});
