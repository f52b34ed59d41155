import { deepEqual, equal, match, ok } from "node:assert/strict";
import { commonMemory, Commons } from "../../../../server/requests/context/commons.ts";
import type { AccessChange, MadeToken } from "../../../../server/node/mod.ts";
import { TokenTable } from "../../../../sharding/cluster/state/token_table.ts";
import { withFronts } from "../../../support/server/application.ts";
import { harness } from "../../../support/server/harness.ts";
import { tenantSecret, tenantToken, tenantTokens } from "../../../support/tenant_tokens.ts";
import { withNode } from "../../cli/harness.ts";

async function serving(tokens: readonly MadeToken[]) {
  const h = harness({ tokens: [{ name: "root", token: "root" }] });
  const change = async (change: AccessChange): Promise<void> =>
    ok((await h.cluster.run({ kind: "access", change })).isDone);
  h.cluster.access = { ...h.cluster.access, tokens: TokenTable.of(tokens) };
  await change({ step: "use", ids: [], atMicros: 0 });
  const get = (secret: string, path: string): Promise<Response> =>
    h.send("GET", path, { headers: { authorization: `Bearer ${secret}` } });
  const statusOf = async (number: number): Promise<number> =>
    (await get(tenantSecret(number), `/v1/kv/t/${number}/a`)).status;
  return { ...h, change, get, statusOf };
}

for (const frontCount of [0, 2]) {
  Deno.test(
    `with ${frontCount} HTTP workers, a token among 3,000 comes and goes without a read of the others`,
    withFronts(frontCount, async () => {
      let readCount = 0;
      const tokens = tenantTokens(3_000);
      for (const token of tokens) {
        const { digest } = token;
        Object.defineProperty(token, "digest", { get: () => (readCount++, digest) });
      }
      const h = await serving(tokens);
      equal(await h.statusOf(7), 404);
      const neighbor = h.server.authenticator.callerOf(`Bearer ${tenantSecret(7)}`);
      readCount = 0;
      const token = tenantToken(3_000);
      await h.change({ step: "create", token });
      for (let count = 0; count <= frontCount; count++) equal(await h.statusOf(3_000), 404);
      await h.change({ step: "revoke", id: token.id, withMade: true });
      for (let count = 0; count <= frontCount; count++) equal(await h.statusOf(3_000), 401);
      equal(h.server.authenticator.callerOf(`Bearer ${tenantSecret(7)}`), neighbor);
      equal(readCount, 0);
    }),
  );
}

Deno.test("the token list is paged, and a page continues after its last token is revoked", async () => {
  // Three tokens share each microsecond, so one such group crosses the default limit.
  const tokens = tenantTokens(2_100)
    .map((token, at) => ({ ...token, createdAtMicros: Math.floor(at / 3) }));
  const h = await serving(tokens);
  const list = async (secret: string, query: string): Promise<[string[], string | undefined]> => {
    const { tokens, next } = await (await h.get(secret, `/v1/admin/tokens?${query}`)).json();
    return [tokens.map(({ name }: MadeToken) => name), next];
  };
  const [first, next] = await list("root", "");
  equal(first.length, 1_002);
  await h.change({ step: "revoke", id: tokens[1_001].id, withMade: false });
  const [second, last] = await list("root", `after=${next}`);
  const [third, end] = await list("root", `after=${last}`);
  deepEqual([[...first, ...second, ...third], end], [tokens.map(({ name }) => name), undefined]);
  deepEqual(await list("root", "limit=3"), [["t0", "t1", "t2"], "0"]);
  const only = `only=t5&only=${tokens[2_000].id}&only=unknown`;
  deepEqual(await list("root", only), [["t5", "t2000"], undefined]);
  for (const query of ["", "limit=1", only]) {
    deepEqual(await list(tenantSecret(5), query), [["t5"], undefined]);
  }
  equal((await h.get("root", "/v1/admin/tokens?limit=1001")).status, 400);
});

Deno.test("the CLI lists and finds tokens beyond the first page", async () => {
  await withNode(async (run, { url }) => {
    const numbers = Array.from({ length: 1_010 }, (_, number) => number).values();
    const create = async (name: string): Promise<void> => {
      const response = await fetch(`${url}/v1/admin/tokens`, {
        method: "POST",
        headers: { authorization: "Bearer root", "content-type": "application/json" },
        body: JSON.stringify({ name, rights: [{ prefix: `t/${name}/`, can: "write" }] }),
      });
      equal(response.status, 200, await response.text());
    };
    await Promise.all(Array.from({ length: 32 }, async () => {
      for (const number of numbers) await create(`t${number}`);
    }));
    await create("last");
    const asRoot = (line: string) => run([...line.split(" "), "--token", "root"]);
    match((await asRoot("token limit last --requests-per-second 5")).stdout, /^last is limited/);
    equal((await asRoot("token revoke last")).exitCode, 0);
    equal(JSON.parse((await asRoot("token list -o json")).stdout).tokens.length, 1_010);
  }, { accessToken: "root" });
});

Deno.test("Commons has a cell for 25,000 tenants and their limits, and reuses freed cells empty", () => {
  const memory = commonMemory(1);
  const [main, worker] = [0, 1].map((thread) => new Commons(memory, thread));
  const [seen, told] = [main.supply(), worker.supply()];
  const names = Array.from({ length: 50_000 }, (_, number) => `${number}`);
  worker.follow(main.name([...names, "0"]));
  equal(new Set(worker.cells.values()).size, names.length);
  for (const name of names.slice(0, 5_000)) told.tell(name, 1, 1);
  worker.follow(main.name(["new"], names.slice(0, 5_000)));
  ok(Number(worker.cells.get("new")) <= 5_000);
  deepEqual(["0", "1", "new"].map((name) => seen.used(name)), [1, 0, 0]);
});
