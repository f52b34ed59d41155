import { deepEqual, equal, ok } from "node:assert/strict";
import { namingKeyOf, withNames } from "../../../../server/requests/access/token_ids.ts";
import { protocolVersionMax, protocolVersionMin } from "../../../../consensus/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { LeaseCluster } from "../leases/lease_cluster.ts";
import { SimMember } from "../sim_member.ts";

interface Step {
  readonly secret: string;
  readonly previousSecret?: string;
  readonly protocolVersion?: number;
}

const tokens = [{ name: "", token: "the-token-of-the-operator" }];
const [{ name: id, token }] = withNames(tokens, namingKeyOf("a"));
const pinned = { protocolVersion: protocolVersionMin };
const [toB, toC] = [{ secret: "b", previousSecret: "a" }, { secret: "c", previousSecret: "b" }];

/** Starts a cluster with the secret `a`, and makes one rolling restart per step. The last step finalizes the upgrade. */
async function rotate(protocolVersion: number, steps: readonly Step[]): Promise<void> {
  let step: Step = { secret: "a" };
  using cluster = await LeaseCluster.open({
    shardCount: 2,
    protocolVersion,
    tokensOf: () => tokens,
    secretsOf: () => step,
  });
  const { members, scheduler } = cluster;
  const [{ world }] = members;
  cluster.headers = { authorization: `Bearer ${token}` };
  const lease = await cluster.grant("1h", ["leased"]);
  const headers = { "idempotency-key": "once" };
  const written = await cluster.ok("PUT kv/once", 1, { headers });
  const start = async (via: SimMember): Promise<void> => {
    via.start();
    for (let count = 0; via.door === undefined; count++) {
      ok(count < 3_000, `${via.name} starts`);
      await scheduler.run(10);
    }
    equal((await cluster.ok("GET token", undefined, { via })).id, id);
  };
  const check = async (via: SimMember): Promise<void> => {
    await cluster.write(members[0], 30_000);
    await cluster.ok(`PUT leases/${lease}`, undefined, { via });
    const repeated = await cluster.ok("PUT kv/once", 1, { via, headers });
    equal(repeated.versionstamp, written.versionstamp);
  };
  for (step of steps) {
    Object.assign(world, { protocolVersion: step.protocolVersion });
    for (const member of members) {
      member.kill();
      await start(member);
      await check(member);
    }
  }
  // These have never had the first secret.
  for (const role of ["data", "router"] as const) {
    const member = new SimMember(world, {
      name: role,
      role,
      join: () => members[0].address,
      rate: 1,
    });
    members.push(member);
    await start(member);
    if (role === "data") await check(member);
  }
  deepEqual(await cluster.keys(), ["leased", "once"]);
  // Without a quorum, a node has only its own copy of the key.
  await scheduler.run(5_000);
  for (const member of members) member.kill();
  await start(members[1]);
}

// Guarantee: SEC-6
Deno.test("an unnamed token keeps its ID, lease and idempotency records when the secret is rotated", async () => {
  await rotate(protocolVersionMax, [toB, { secret: "b" }]);
});

Deno.test(
  "a secret rotation can share its first restart with the upgrade",
  { ignore: !isLongRun },
  async () => {
    await rotate(protocolVersionMin, [toB, { secret: "b" }]);
  },
);

Deno.test(
  "the secret can be rotated twice before the upgrade is finalized",
  { ignore: !isLongRun },
  async () => {
    await rotate(protocolVersionMin, [
      ...[toB, { secret: "b" }, toC].map((step) => ({ ...step, ...pinned })),
      {
        secret: "c",
      },
    ]);
  },
);
