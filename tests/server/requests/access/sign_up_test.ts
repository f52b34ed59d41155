/**
 * The `create` permission.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { join, placedCluster, unplacedCluster } from "../../../sharding/router/placed_cluster.ts";
import { ConflictingCluster } from "../../../support/sharding/conflicting_cluster.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { type Answered, ServedCluster } from "./served_cluster.ts";
import { type Grants, Holder, rootOf, tokenBody } from "./tenant_fixture.ts";

const creates = { "t/": "create" } as const;
const acme = { "t/acme/": "admin" } as const;
const exists = [409, "tenant_exists"];

function outcomeOf({ status, body }: Answered): unknown[] {
  return [status, body.reason ?? body.code];
}

async function namesOf(root: Holder): Promise<string[]> {
  return (await root.must("GET /v1/admin/tokens")).tokens.map(({ name }: { name: string }) => name);
}

Deno.test("a sign-up issues a token only within one segment that has no keys and no token", async () => {
  await using root = rootOf(await loneNode(2));
  const service = await root.issue("signup", creates);
  await root.issue("support", { "t/": "read" });
  await root.issue("reader", { "t/tokened/files/": "read", "other/": "read" });
  await root.put("t/filled/a", 1);
  await root.put("t/acme2/a", 1);
  const foreign: Grants[] = [
    { "t/": "read" },
    { "other/x/": "read" },
    { "t//": "read" },
    { "t/*/": "read" },
    { "t/a:": "read" },
    { "t/a/": "read", "t/b/": "read" },
    { "t/a/": "read", "other/": "read" },
    { "t/a/": "create" },
    creates,
  ];
  for (const grants of foreign) {
    deepEqual(outcomeOf(await service.tryIssue("x", grants)), [403, "forbidden"]);
  }
  for (const right of [{ prefix: "t/fil", partial: true }, { all: true }]) {
    const rights = [{ ...right, can: "read" }];
    equal((await service.send("POST /v1/admin/tokens", { name: "x", rights })).status, 403);
  }
  for (const prefix of ["t/filled/", "t/filled/empty/", "t/tokened/", "t/tokened/other/"]) {
    deepEqual(outcomeOf(await service.tryIssue("x", { [prefix]: "read" })), exists);
  }
  const tenant = await service.issue("acme", { "t/acme/a/": "write", "t/acme/b/": "read" });
  for (const name of ["acme", "x"]) {
    deepEqual(outcomeOf(await service.tryIssue(name, acme)), exists);
  }
  await tenant.put("t/acme/a/1", 1);
  deepEqual(await namesOf(root), ["signup", "support", "reader", "acme"]);
});

Deno.test("a sign-up service can do nothing else to its tenants", async () => {
  await using root = rootOf(await loneNode());
  const service = await root.issue("signup", creates);
  const tenant = await service.issue("acme", acme);
  await tenant.put("t/acme/a", 1);
  const token = `/v1/admin/tokens/${tenant.id}`;
  for (
    const line of [
      ...["kv/t/acme/a", "kv?prefix=t/", "kv?count_only", "history/t/acme/a", "watch?prefix=t/"]
        .map((path) => `GET /v1/${path}`),
      "DELETE /v1/kv/t/acme/a",
      "PUT /v1/kv/t/new/a",
      "GET /v1/admin/tokens",
      `POST ${token}/rotate`,
      `DELETE ${token}/limit`,
      `DELETE ${token}`,
    ]
  ) equal((await service.send(line)).status, 403, line);
  await tenant.must("POST /v1/leases", { ttl: "1m" });
  equal((await service.send("POST /v1/leases", { ttl: "1m" })).status, 403);
  deepEqual((await service.must("GET /v1/token")).rights, [{ prefix: "t/", can: "create" }]);
});

Deno.test("a sign-up does not take a name that a linked cluster may have given away", async () => {
  await using root = rootOf(await loneNode());
  const member = root.served.cluster.member();
  const east = new ConflictingCluster(member.node.database, () => member.soon);
  const service = await root.issue("signup", creates);
  for (const linked of ["t/", "t/acme/order/"]) {
    await member.scheduler.until(east.link(undefined, [linked]));
    deepEqual(outcomeOf(await service.tryIssue("x", { "t/acme/a/": "read" })), [409, "linked"]);
  }
  await service.issue("zeta", { "t/zeta/": "admin" });
});

Deno.test("a sign-up does not take the empty Deno KV database of a configured token", async () => {
  const tokens = [{ name: "root", token: "root" }, { name: "db.shop", token: "shop" }];
  await using served = new ServedCluster(await loneNode(), { tokens });
  const service = await new Holder(served, "root").issue("signup", { "db/": "create" });
  deepEqual(outcomeOf(await service.tryIssue("x", { "db/shop/": "read" })), exists);
  await service.issue("x", { "db/shop2/": "read" });
});

Deno.test("only an administrator of all keys grants create, on a prefix of whole segments", async () => {
  await using root = rootOf(await loneNode());
  const admin = await root.issue("admin", { "t/": "admin" });
  equal((await admin.tryIssue("signup", creates)).status, 403);
  for (const scope of [{ all: true }, { prefix: "t:" }, { prefix: "t/*/" }]) {
    const rights = [{ ...scope, can: "create" }];
    equal((await root.send("POST /v1/admin/tokens", { name: "x", rights })).status, 400);
  }
});

Deno.test("the create permission needs a finalized upgrade", async () => {
  await using root = rootOf(await loneNode(1, { protocolVersion: 19 }));
  equal((await root.tryIssue("signup", creates)).body.code, "upgrading");
});

Deno.test("a new tenant is independent of the service's share, expiry, rate and revocation", async () => {
  await using root = rootOf(await loneNode());
  const service = await root.issue("signup", creates, { ttl: "1m", requestsPerSecond: 50 });
  const tenant = await service.issue("acme", acme);
  const own = await tenant.must("GET /v1/token");
  deepEqual(
    [own.tenant, own.expiresAt, own.requestsPerSecond, own.issuerRequestsPerSecond],
    [tenant.id, null, null, undefined],
  );
  await root.must(`PUT /v1/admin/tokens/${service.id}/limit`, { requestsPerSecond: 10 });
  equal((await tenant.must("GET /v1/token")).issuerRequestsPerSecond, undefined);
  const revoke = `DELETE /v1/admin/tokens/${service.id}`;
  equal((await root.send(revoke)).body.reason, "has_descendants");
  await root.must(`${revoke}?made=false`);
  await tenant.put("t/acme/a", 1);

  const second = await root.issue("second", creates);
  await (await second.issue("zeta", { "t/zeta/": "admin" })).issue("child", { "t/zeta/": "read" });
  await root.must(`DELETE /v1/admin/tokens/${second.id}?made=true`);
  deepEqual(await namesOf(root), ["acme"]);
});

Deno.test("of concurrent sign-ups for one name, one succeeds", async () => {
  await using root = rootOf(await unplacedCluster());
  const service = await root.issue("signup", creates);
  const answers = await Promise.all(
    ["a", "b", "c"].map((node) =>
      service.send("POST /v1/admin/tokens", tokenBody(node, acme), { node })
    ),
  );
  deepEqual(answers.map(outcomeOf).sort(), [[200, undefined], exists, exists]);
});

for (const isDeleted of [false, true]) {
  Deno.test(`a sign-up fails if a key is ${isDeleted ? "written and deleted" : "written"} before its token commits`, async () => {
    await using root = rootOf(await loneNode(2));
    const service = await root.issue("signup", creates);
    const { node: { cluster, database }, soon } = root.served.cluster.member();
    const run = cluster.run.bind(cluster);
    cluster.run = async (...args) => {
      cluster.run = run;
      await database.run(putText("t/acme/a", "foreign"), soon);
      if (isDeleted) await database.run({ kind: "delete", key: "t/acme/a" }, soon);
      return await run(...args);
    };
    deepEqual(outcomeOf(await service.tryIssue("acme", acme)), exists);
    deepEqual(await namesOf(root), ["signup"]);
  });
}

Deno.test("a node without data passes a sign-up on, and knows the new token", async () => {
  const cluster = await placedCluster();
  await join(cluster, "r", "router");
  await using root = rootOf(cluster);
  const service = await root.issue("signup", creates);
  await root.put("t/filled/a", 1);
  const signUp = (grants: Grants) =>
    service.send("POST /v1/admin/tokens", tokenBody("acme", grants), { node: "r" });
  deepEqual(outcomeOf(await signUp({ "t/filled/": "read" })), exists);
  const { body, text } = await signUp(acme);
  ok(body.token, text);
  const tenant = new Holder(root.served, body.token);
  equal((await tenant.send("PUT /v1/kv/t/acme/a", 1, { node: "r" })).status, 200);
});
