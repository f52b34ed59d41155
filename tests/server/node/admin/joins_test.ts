import { ok, rejects } from "node:assert/strict";
import { type Feature } from "../../../../consensus/mod.ts";
import { protocolSince } from "../../../../consensus/peers/protocol.ts";
import { serveJoins } from "../../../../server/node/admin/joins.ts";
import type { ClusterParts } from "../../../../sharding/cluster/parts.ts";
import { packBody } from "../../../../sharding/shard/rpc/group_calls.ts";
import { firstShards } from "../../../../sharding/cluster/state/shards_state.ts";
import { FakeCluster } from "../../../sharding/cluster/admin_fixture.ts";
import { introduction } from "../../../sharding/cluster/member_fixture.ts";

const yes = () => true;
const withState = ({ machine }: ClusterParts, fields: object) => ({
  machine: { state: { ...machine.state, ...fields } },
});

const linked = (parts: ClusterParts, state: object) => ({
  ...withState(parts, state),
  hasLinks: yes,
});

const uses: readonly [Feature, RegExp, (parts: ClusterParts) => object][] = [
  [
    "resumableResharding",
    /split/,
    (parts) => withState(parts, { shards: firstShards(parts.identity) }),
  ],
  ["catalog", /indexes or partitions/, () => ({ hasCatalog: yes })],
  ["links", /links/, () => ({ hasLinks: yes })],
  ["access", /permissions/, (parts) => withState(parts, { access: {} })],
  ["reconciliation", /retention/, () => ({ mayHaveDeclaredRules: yes })],
  ["reconciliation", /forced recovery/, (parts) => withState(parts, { reconciliation: {} })],
  ["configurationImport", /import/, (parts) => withState(parts, { standby: { imported: {} } })],
  ["exactJson", /exact numbers/, () => ({ usesExactJson: yes })],
  ["leases", /leases/, (parts) => withState(parts, { features: ["leases"] })],
  ["patches", /range checks/, (parts) => withState(parts, { features: ["patches"] })],
  [
    "standbyControl",
    /peer protocol 16/,
    (parts) => withState(parts, { features: ["protocol:16"] }),
  ],
  ["holderChecks", /fenced writes/, (parts) => withState(parts, { features: ["holderChecks"] })],
  ["upserts", /upserts/, (parts) => withState(parts, { features: ["upserts"] })],
  ["etcd", /etcd clients/, (parts) => withState(parts, { features: ["etcd"] })],
  ["compareChecks", /contended etcd/, (parts) => withState(parts, { features: ["compareChecks"] })],
  ["timelines", /role and timeline/, (parts) => withState(parts, { features: ["timelines"] })],
  [
    "timelineLinks",
    /timelines across/,
    (parts) => withState(parts, { features: ["timelineLinks"] }),
  ],
  [
    "standbyHistory",
    /history and indexes/,
    (parts) => withState(parts, { features: ["standbyHistory"] }),
  ],
  ["patchTtls", /patch with a TTL/, (parts) => withState(parts, { features: ["patchTtls"] })],
  ["bulkDeletions", /bulk deletions/, (parts) => withState(parts, { features: ["bulkDeletions"] })],
  ["batchCommands", /batches/, (parts) => withState(parts, { features: ["batchCommands"] })],
  ["leaderLayout", /layout/, (parts) => withState(parts, { leaderChoice: { cause: "default" } })],
  ["arrayPaths", /array positions/, (parts) => withState(parts, { features: ["arrayPaths"] })],
  ["arrayPaths", /array elements/, () => ({ hasArrayPathIndexes: yes })],
  ["wholeValues", /the path \./, (parts) => withState(parts, { features: ["wholeValues"] })],
  ["wholeValues", /whole values/, () => ({ hasWholeValueIndexes: yes })],
  ["patches", /were restored/, (parts) => linked(parts, { isRestored: true })],
  ["patches", /link records/, (parts) => linked(parts, { standby: {} })],
  ["dataThreads", /data threads/, (parts) => withState(parts, { members: [{ machine: "n1" }] })],
  ["compoundUnique", /several fields/, () => ({ hasCompoundUnique: yes })],
  ["rounds", /cross-shard transactions/, () => withSteps("rounds")],
  ["expiringReadLocks", /cross-shard transactions/, () => withSteps("expiringReadLocks")],
  ["failurePositions", /cross-shard transactions/, () => withSteps("failurePositions")],
];

function withSteps(used: Feature): Partial<ClusterParts> {
  return { mayHaveStepsWith: (feature) => feature === used };
}

async function joining(use: (parts: ClusterParts) => object) {
  const { parts, channel } = await FakeCluster.open();
  const calls = { handle: () => {}, atLeader: () => Promise.resolve({}) };
  serveJoins(Object.assign({ ...parts }, use(parts), { calls }), () => undefined);
  const handler = channel.askHandlers.get("join");
  ok(handler !== undefined);
  return (protocolVersion: number) => handler(packBody({ ...introduction("x"), protocolVersion }));
}

for (const [feature, message, use] of uses) {
  Deno.test(`A node needs ${feature} to join a cluster with ${message.source}`, async () => {
    const join = await joining(use);
    await rejects(join(protocolSince[feature] - 1), { code: "refused", message });
    await join(protocolSince[feature]);
  });
}

Deno.test("A node without patches can join a restored cluster that has no links, or an older member", async () => {
  const older = protocolSince.patches - 1;
  for (
    const use of [
      (parts: ClusterParts) => withState(parts, { isRestored: true }),
      (parts: ClusterParts) => linked(parts, {}),
      (parts: ClusterParts) => ({
        ...linked(parts, { isRestored: true }),
        channel: Object.assign(parts.channel, { ownProtocol: older }),
      }),
    ]
  ) ok(await (await joining(use))(older));
});
