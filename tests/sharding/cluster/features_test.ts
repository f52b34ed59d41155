import { equal } from "node:assert/strict";
import { knownOlderMember, whyUnconfirmed } from "../../../sharding/cluster/features.ts";
import { FakeCluster } from "./admin_fixture.ts";

for (const isMade of [true, false]) {
  Deno.test(`An older member is found ${isMade ? "after" : "before"} the member list is applied`, async () => {
    const { parts, channel } = await FakeCluster.open(undefined, { isMade });
    equal(whyUnconfirmed(parts, "placement"), undefined);
    equal(knownOlderMember(parts, "placement"), undefined);
    channel.protocols.set(3, 8);
    equal(whyUnconfirmed(parts, "placement"), "n3 runs an older version");
    equal(knownOlderMember(parts, "placement"), "n3");
    channel.connected.delete(3);
    equal(whyUnconfirmed(parts, "ttlRenewal"), "n3 is unreachable");
    equal(knownOlderMember(parts, "placement"), undefined);
  });
}

Deno.test("whyUnconfirmed() considers a later member that is only in the log so far", async () => {
  const { parts, channel, meta } = await FakeCluster.open(undefined, { isMade: false });
  meta.membership = { ...meta.membership, learners: [4] };
  equal(whyUnconfirmed(parts, "placement"), "node 4 is unreachable");
  channel.connected.add(4);
  equal(whyUnconfirmed(parts, "placement"), undefined);
});

Deno.test("A node that offers an older protocol holds a feature back itself", async () => {
  const { parts } = await FakeCluster.open();
  const channel = { isConnected: () => false, protocolOf: () => 15, ownProtocol: 9 };
  const older = { ...parts, channel };
  equal(knownOlderMember(older, "catalog"), "n1");
  equal(whyUnconfirmed(older, "catalog"), "n1 runs with an older --peer-protocol");
  equal(knownOlderMember(older, "placement"), undefined);
  // The others are unreachable, and were last seen with the feature.
  equal(whyUnconfirmed(older, "placement"), undefined);
});
