import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { type Feature, protocolVersionMax, protocolVersionMin } from "../../../consensus/mod.ts";
import { protocolSince } from "../../../consensus/peers/protocol.ts";
import { FeatureGate } from "../../../sharding/cluster/feature_gate.ts";
import type { GateSources } from "../../../sharding/cluster/feature_table.ts";
import { FakeCluster } from "./admin_fixture.ts";

type Change = (sources: GateSources) => object;

async function open(change: Change = () => ({})) {
  const { parts, channel } = await FakeCluster.open();
  // A real channel remembers the version of a disconnected member.
  channel.protocolOf = (nodeId) => channel.protocols.get(nodeId) ?? protocolVersionMax;
  const proposed: unknown[] = [];
  const gate = new FeatureGate({ ...parts, ...change(parts) }, {
    propose(command) {
      proposed.push(command);
      return Promise.resolve({ isDone: true });
    },
  });
  return { gate, channel, proposed };
}

const withState = (fields: object): Change => ({ machine }) => ({
  machine: { state: { ...machine.state, ...fields } },
});

/** Lists the states of a member that block a feature: older and connected, older and down, or never seen. */
async function blockersOf(feature: Feature, change?: Change): Promise<string> {
  const { gate, channel } = await open(change);
  ok(gate.isAvailable(feature));
  const blockers: string[] = [];
  channel.protocols.set(3, protocolSince[feature] - 1);
  if (!gate.isAvailable(feature)) blockers.push("older");
  channel.connected.delete(3);
  if (!gate.isAvailable(feature)) blockers.push("down");
  channel.protocols.set(3, protocolVersionMin);
  if (!gate.isAvailable(feature)) blockers.push("unseen");
  return blockers.join(" ");
}

const all = "older down unseen";
const policies: readonly [feature: Feature, use: Change, unused: string, used: string][] = [
  ["catalog", () => ({ hasCatalog: () => true }), "older", "older"],
  ["switchover", withState({ features: ["switchover"] }), "older", "older"],
  ["reconciliation", withState({ reconciliation: {} }), all, all],
  ["exactJson", () => ({ usesExactJson: () => true }), all, "older"],
  ["compoundUnique", () => ({ hasCompoundUnique: () => true }), all, "older"],
  ["access", withState({ access: {} }), all, ""],
  ["leases", withState({ features: ["leases"] }), all, ""],
  ["patches", withState({ features: ["patches"] }), all, ""],
  ["patches", withState({ isRestored: true }), all, all],
  ["reserves", () => ({ metaGroup: { membership: { learners: [2] } } }), all, "older down"],
];

Deno.test("FeatureGate applies the policy of a feature before and after its first use", async () => {
  for (const [feature, use, unused, used] of policies) {
    deepEqual(
      [feature, await blockersOf(feature), await blockersOf(feature, use)],
      [feature, unused, used],
    );
  }
});

Deno.test("FeatureGate rejects a command by the policy, unless that was applied earlier", async () => {
  const { gate, channel } = await open();
  channel.protocols.set(3, protocolSince.catalog - 1);
  const features = ["catalog", "exactJson", "patches", "compoundUnique", "rounds"] as const;
  for (const feature of features) match(`${gate.commandRefusal(feature)}`, /n3 runs an older/);
  channel.connected.delete(3);
  deepEqual(features.filter((one) => gate.commandRefusal(one)), ["compoundUnique", "rounds"]);
});

Deno.test("An older --peer-protocol disables features on its own node, except last attempts", async () => {
  const { gate } = await open(() => ({
    channel: { isConnected: () => false, protocolOf: () => 14, ownProtocol: 14 },
  }));
  deepEqual([gate.isAvailable("totals"), gate.isAvailable("lastAttempts")], [false, true]);
  equal(await blockersOf("lastAttempts"), "older");
});

Deno.test("FeatureGate proposes one record per recorded feature for concurrent callers", async () => {
  const { gate, proposed } = await open();
  const features = ["leases", "patches", "leases", "catalog"] as const;
  await Promise.all(features.map((feature) => gate.enable(feature, Infinity)));
  deepEqual(proposed, [
    { kind: "feature", feature: "leases" },
    { kind: "feature", feature: "patches" },
  ]);
});

Deno.test("FeatureGate ignores an unreachable member only for a feature that the data already has", async () => {
  const { gate, channel, proposed } = await open();
  const enable = async (hasData: boolean) => await gate.enable("leases", Infinity, { hasData });
  channel.protocols.set(3, 8);
  await rejects(enable(true), { code: "upgrading" });
  channel.connected.delete(3);
  await rejects(enable(false), { code: "upgrading" });
  await enable(true);
  deepEqual(proposed, [{ kind: "feature", feature: "leases" }]);
});
