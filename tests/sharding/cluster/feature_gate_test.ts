import { deepEqual, rejects } from "node:assert/strict";
import { FeatureGate } from "../../../sharding/cluster/feature_gate.ts";
import { FakeCluster } from "./admin_fixture.ts";

Deno.test("FeatureGate ignores an unreachable member only for a feature that the data already has", async () => {
  const { parts, channel } = await FakeCluster.open();
  const proposed: unknown[] = [];
  const gate = new FeatureGate({
    feature: "leases",
    title: "leases",
    sources: parts,
    proposer: {
      propose(command) {
        proposed.push(command);
        return Promise.resolve({ isDone: true });
      },
    },
  });
  const enable = async (hasData: boolean) => await gate.enable(Infinity, { hasData });
  channel.protocols.set(3, 8);
  await rejects(enable(true), { code: "upgrading" });
  channel.connected.delete(3);
  await rejects(enable(false), { code: "upgrading" });
  await enable(true);
  deepEqual(proposed, [{ kind: "feature", feature: "leases" }]);
});
