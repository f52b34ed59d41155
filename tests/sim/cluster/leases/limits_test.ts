import { deepEqual, equal } from "node:assert/strict";
import { leaseLimits } from "../../../../sharding/shard/model/lease.ts";
import { LeaseCluster } from "./lease_cluster.ts";

const root = "administrator-secret";
const tokens = [{ name: "root", token: root }];
const alone = { roles: ["data"], shardCount: 1, tokensOf: () => tokens } as const;
const minute = { ttl: "1m" };

/** Lowers limits until the end of a scope. */
function lowered(limits: Partial<Record<keyof typeof leaseLimits, number>>): Disposable {
  const before = { ...leaseLimits };
  Object.assign(leaseLimits, limits);
  return { [Symbol.dispose]: () => void Object.assign(leaseLimits, before) };
}

function actAs(cluster: LeaseCluster, secret: string): void {
  cluster.headers = { authorization: `Bearer ${secret}` };
}

/** Creates a token with a permission on the prefix of its name. Returns its secret. */
async function tokenOf(cluster: LeaseCluster, name: string, can: string, more = {}) {
  const rights = [{ prefix: `${name}/`, can }];
  return (await cluster.ok("POST admin/tokens", { name, rights, ...more })).token as string;
}

Deno.test("a lease refuses more bytes of values than one commit can remove", async () => {
  using _ = lowered({ valueSizeKibMax: 10 });
  using cluster = await LeaseCluster.open({ roles: ["data"] });
  const lease = await cluster.grant("1m");
  const put = async (key: string, sizeKib: number) => {
    const body = "x".repeat(sizeKib * 1_024 - 2);
    return (await cluster.call(`PUT kv/${key}?lease=${lease}`, { body })).body.code ?? "ok";
  };
  const full = "lease_limit_exceeded";
  deepEqual([await put("a", 6), await put("b", 4), await put("c", 1)], ["ok", "ok", full]);
  deepEqual([await put("b", 5), await put("a", 5), await put("b", 5)], [full, "ok", "ok"]);
  await cluster.ok("DELETE kv/a");
  deepEqual([await put("c", 6), await put("c", 5)], [full, "ok"]);
  deepEqual(await cluster.keys(), ["b", "c"]);
});

Deno.test("a tenant that fills a shard's leases leaves others room, however many tokens it creates", async () => {
  using _ = lowered({ leaseCountMax: 8 });
  using cluster = await LeaseCluster.open(alone);
  actAs(cluster, root);
  const [greedy, other] = [
    await tokenOf(cluster, "a", "admin"),
    await tokenOf(cluster, "b", "write"),
  ];
  actAs(cluster, greedy);
  const child = await tokenOf(cluster, "c", "write", { rights: [{ prefix: "a/", can: "write" }] });
  const leases = [];
  for (let count = 0; count < 8; count++) leases.push(await cluster.grant("1m"));
  equal(await cluster.refusal("POST leases", minute), "409 lease_limit_exceeded");
  await cluster.ok(`DELETE leases/${leases[0]}`);
  actAs(cluster, child);
  await cluster.grant("1m");
  equal(await cluster.refusal("POST leases", minute), "409 lease_limit_exceeded");
  actAs(cluster, other);
  await cluster.grant("1m");
});

Deno.test("a full quota refuses new leases, but no renewal or revocation", async () => {
  using cluster = await LeaseCluster.open(alone);
  actAs(cluster, root);
  const secret = await tokenOf(cluster, "a", "write");
  actAs(cluster, secret);
  const lease = await cluster.grant("1m", ["a/1"]);
  actAs(cluster, root);
  await cluster.ok("PUT admin/quotas?prefix=a/", { bytes: 0 });
  await cluster.scheduler.run(2_000);
  await cluster.grant("1m");
  actAs(cluster, secret);
  equal(await cluster.refusal(`PUT kv/a/2?lease=${lease}`, 1), "507 quota_exceeded");
  equal(await cluster.refusal("POST leases", minute), "507 quota_exceeded");
  await cluster.ok(`PUT leases/${lease}`);
  await cluster.ok(`DELETE leases/${lease}`);
  equal((await cluster.call("GET kv/a/1")).status, 404);
});

Deno.test("renewals are exempt from rate limits, also on a node without data", async () => {
  using cluster = await LeaseCluster.open({ ...alone, joining: ["router"] });
  actAs(cluster, root);
  actAs(cluster, await tokenOf(cluster, "a", "write", { requestsPerSecond: 1 }));
  const lease = await cluster.grant("1m");
  for (const via of cluster.members) {
    await cluster.scheduler.run(2_000);
    const send = (method: string) => cluster.call(`${method} leases/${lease}`, { via });
    const statuses = [];
    for (const method of ["PUT", "GET", "GET", "PUT", "PUT"]) {
      statuses.push((await send(method)).status);
    }
    deepEqual(statuses, [200, 200, 429, 200, 200]);
  }
});

Deno.test("only an administrator revokes a lease from before authentication", async () => {
  let isOpen = true;
  using cluster = await LeaseCluster.open({ ...alone, tokensOf: () => isOpen ? [] : tokens });
  const lease = await cluster.grant("1h", ["a/1", "b/1"]);
  isOpen = false;
  cluster.members[0].kill();
  cluster.members[0].start();
  await cluster.settle();
  actAs(cluster, root);
  actAs(cluster, await tokenOf(cluster, "a", "read"));
  equal(await cluster.refusal(`DELETE leases/${lease}`), "403 forbidden");
  await cluster.ok(`PUT leases/${lease}`);
  actAs(cluster, root);
  await cluster.ok(`DELETE leases/${lease}`);
  deepEqual(await cluster.keys(), []);
});

Deno.test("concurrent grants stop at a shard's limit, also after restarts and revocations", async () => {
  using _ = lowered({ leaseCountMax: 8 });
  using cluster = await LeaseCluster.open({ shardCount: 1 });
  const grantMany = async (): Promise<string[]> => {
    const send = () => cluster.send("POST leases", { body: { ttl: "1h" } });
    const replies = await cluster.scheduler.until(Promise.all(Array.from({ length: 20 }, send)));
    const refused = replies.filter(({ body }) => body.id === undefined);
    deepEqual([...new Set(refused.map(({ body }) => body.code))], ["lease_limit_exceeded"]);
    return replies.flatMap(({ body }) => body.id ?? []);
  };
  let leases = await grantMany();
  equal(leases.length, 8);
  // A replica that has restarted counts its records again, while the others have kept their counts.
  for (const member of cluster.members) {
    member.kill();
    member.start();
    await cluster.settle();
    for (const lease of leases.slice(0, 3)) await cluster.ok(`DELETE leases/${lease}`);
    leases = await grantMany();
    equal(leases.length, 3);
  }
});
