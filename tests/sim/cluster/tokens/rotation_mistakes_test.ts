import { deepEqual, equal, ok } from "node:assert/strict";
import { namingKeyOf, withNames } from "../../../../server/requests/access/token_ids.ts";
import type { TokenNamingConfig } from "../../../../server/requests/access/token_naming.ts";
import { protocolVersionMax, protocolVersionMin } from "../../../../consensus/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { isolate, LeaseCluster } from "../leases/lease_cluster.ts";
import { SimMember } from "../sim_member.ts";

type Secrets = Pick<TokenNamingConfig, "secret" | "previousSecret">;

const long = { ignore: !isLongRun };
const tokens = [{ name: "", token: "the-token-of-the-operator" }];
const [{ name: id, token }] = withNames(tokens, namingKeyOf("a"));
const toB = { secret: "b", previousSecret: "a" };

/** Opens a cluster with the secret `a` whose upgrade is not finalized. */
async function openPinned(): Promise<LeaseCluster> {
  const cluster = await LeaseCluster.open({
    shardCount: 1,
    protocolVersion: protocolVersionMin,
    tokensOf: () => tokens,
    secretsOf: () => ({ secret: "a" }),
  });
  cluster.headers = { authorization: `Bearer ${token}` };
  return cluster;
}

/** Restarts members one by one. Returns the token's ID on each, as soon as it serves requests. */
async function roll(
  cluster: LeaseCluster,
  secrets: Secrets,
  members = cluster.members,
): Promise<string[]> {
  const ids: string[] = [];
  for (const via of members) {
    Object.assign(via.world, { secretsOf: () => secrets });
    if (via.node !== undefined) via.kill();
    via.start();
    for (let count = 0; via.door === undefined; count++) {
      ok(count < 3_000, `${via.name} starts`);
      await cluster.scheduler.run(10);
    }
    ids.push((await cluster.ok("GET token", undefined, { via })).id);
    await cluster.scheduler.run(3_000);
  }
  return ids;
}

Deno.test("swapped secret files do not change token IDs", long, async () => {
  using cluster = await openPinned();
  for (const secrets of [{ secret: "a", previousSecret: "b" }, toB, { secret: "b" }]) {
    deepEqual(await roll(cluster, secrets), [id, id, id]);
  }
});

Deno.test(
  "a start with secrets that the peers refuse does not change token IDs",
  long,
  async () => {
    using cluster = await openPinned();
    const [first] = cluster.members;
    await roll(cluster, toB);
    isolate(cluster, first);
    await roll(cluster, { secret: "c" }, [first]);
    await roll(cluster, { secret: "c", previousSecret: "wrong" }, [first]);
    cluster.network.cuts.clear();
    deepEqual(await roll(cluster, { secret: "c", previousSecret: "b" }, [first]), [id]);
  },
);

Deno.test("a member that joined after a rotation does not impose its token IDs", long, async () => {
  using cluster = await openPinned();
  const { members } = cluster;
  const [{ world, address }] = members;
  await roll(cluster, toB);
  members.push(new SimMember(world, { name: "late", role: "data", join: () => address, rate: 1 }));
  await roll(cluster, { secret: "b" });
  Object.assign(world, { protocolVersion: protocolVersionMax });
  await roll(cluster, { secret: "b" });
  for (const via of members) equal((await cluster.ok("GET token", undefined, { via })).id, id);
});

Deno.test("a node that knows its token IDs starts without waiting for a quorum", long, async () => {
  using cluster = await openPinned();
  const { members, scheduler } = cluster;
  for (const member of members) member.kill();
  members[0].start();
  await scheduler.run(1_000);
  equal((await cluster.ok("GET token")).id, id);
});
