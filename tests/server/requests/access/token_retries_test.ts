/**
 * Retries of the creation of a token.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { ShardError } from "../../../../server/node/mod.ts";
import { unplacedCluster } from "../../../sharding/router/placed_cluster.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { type Answered, ServedCluster } from "./served_cluster.ts";
import { Holder, rootOf, tokenBody } from "./tenant_fixture.ts";

const creates = { "t/": "create" } as const;
const acme = { "t/acme/": "admin" } as const;
const body = tokenBody("acme", acme);
const headers = { "idempotency-key": "one" };
const line = "POST /v1/admin/tokens";

function attempt(issuer: Holder, node?: string): Promise<Answered> {
  return issuer.send(line, body, { headers, ...node && { node } });
}

function statusesOf({ served }: Holder, answers: readonly Answered[]): Promise<number[]> {
  return Array.fromAsync(
    answers,
    async ({ body }) => (await new Holder(served, body.token).send("GET /v1/token")).status,
  );
}

for (const kind of ["a sign-up", "an administrator's request"]) {
  Deno.test(`every attempt of ${kind} gets a valid secret, until a rotation ends them all`, async () => {
    await using root = rootOf(await unplacedCluster());
    const issuer = kind === "a sign-up" ? await root.issue("signup", creates) : root;
    const answers = await Promise.all(["a", "b"].map((node) => attempt(issuer, node)));
    answers.push(await attempt(issuer, "c"));
    deepEqual(await statusesOf(root, answers), [200, 200, 200]);
    const [{ body: { id } }] = answers;
    deepEqual(answers.map(({ body }) => body.id), [id, id, id]);
    await root.must(`POST /v1/admin/tokens/${id}/rotate`, { keepOld: "5s" });
    deepEqual(await statusesOf(root, answers), [200, 200, 200]);
    await root.served.cluster.run(7_000);
    deepEqual(await statusesOf(root, answers), [401, 401, 401]);
  });
}

const obstacles: Record<string, (root: Holder, tenant: Holder) => Promise<unknown>> = {
  "a use of the token": (_, tenant) => tenant.must("GET /v1/token"),
  "a rotation": (root, { id }) => root.must(`POST /v1/admin/tokens/${id}/rotate`),
  "a write": (root) => root.put("t/acme/a", 1),
  "a write and its deletion": async (root) => {
    await root.put("t/acme/a", 1);
    await root.must("DELETE /v1/kv/t/acme/a");
  },
  "another token of the tenant": (root) => root.issue("other", acme),
  "ten minutes": (root) => root.served.cluster.run(601_000),
};

for (const [name, obstruct] of Object.entries(obstacles)) {
  Deno.test(`the retry of a sign-up gets no secret after ${name}`, async () => {
    await using root = rootOf(await loneNode());
    const service = await root.issue("signup", creates);
    const { body: { id, token } } = await attempt(service);
    await obstruct(root, new Holder(root.served, token, id));
    equal((await attempt(service)).body.reason, "tenant_exists");
    equal((await root.must("GET /v1/admin/tokens?only=acme")).tokens[0].id, id);
  });
}

Deno.test("only the same caller, key and body make a retry, and only 16 times", async () => {
  await using root = rootOf(await loneNode());
  const service = await root.issue("signup", creates);
  equal((await attempt(service)).status, 200);
  const others = [
    await attempt(await root.issue("second", creates)),
    await service.send(line, body),
    await service.send(line, body, { headers: { "idempotency-key": "two" } }),
    await service.send(line, tokenBody("acme", { "t/acme/": "read" }), { headers }),
  ];
  for (const { body } of others) equal(body.reason, "tenant_exists");
  equal((await attempt(root)).body.reason, "name_taken");
  for (let count = 0; count < 16; count++) equal((await attempt(service)).status, 200);
  equal((await attempt(service)).body.reason, "tenant_exists");
});

Deno.test("a first attempt that fails late does not revoke the token that its retry has returned", async () => {
  await using root = rootOf(await loneNode());
  const service = await root.issue("signup", creates);
  const { node: { cluster, database } } = root.served.cluster.member();
  const [run, scan] = [cluster.run.bind(cluster), database.scan.bind(database)];
  const retries: Answered[] = [];
  cluster.run = async (...args) => {
    cluster.run = run;
    const outcome = await run(...args);
    const [method, path] = line.split(" ");
    const asked = { method, path, body, headers: { ...headers, ...service.headers } };
    retries.push(await root.served.start("", asked));
    database.scan = () => {
      database.scan = scan;
      return Promise.reject(new ShardError("deadline_exceeded", "The shard is slow"));
    };
    return outcome;
  };
  equal((await attempt(service)).body.code, "deadline_exceeded");
  deepEqual(await statusesOf(root, retries), [200]);
});

Deno.test("no secret is added while a member may run the previous release", async () => {
  const cluster = await loneNode(1, { protocolVersion: 19 });
  await using served = new ServedCluster(cluster, {}, { hasRealNodes: true });
  const root = new Holder(served, "ank_root_secret");
  equal((await attempt(root)).status, 200);
  equal((await attempt(root)).body.reason, "name_taken");
});
