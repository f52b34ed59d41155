/**
 * Measures a conditional decrement of one document of 1 kB by 64 clients, in turns with plain puts of that document
 * and with the same `UPDATE` of a `jsonb` column in PostgreSQL. Both databases sync each commit.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { AnkyloNode } from "./ankylo_node.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { isInstalled, type Peer } from "./peers.ts";
import { startPostgres } from "./postgres.ts";
import type { Operation } from "./protocols.ts";
import { plainPuts, type RunSettings, type Samples } from "./samples.ts";

interface Contender {
  readonly system: string;
  readonly peer: Peer;
  readonly operation: Operation;
  /** Returns the stock, if the operation lowers it. */
  stock?(): number | Promise<number>;
}

const connectionCount = 64;
const key = "product/mug";
const product = JSON.stringify({
  name: "Mug",
  price: 9.5,
  tags: ["kitchen", "gift", "ceramic"],
  size: { height: 95, diameter: 82, unit: "mm" },
  variants: Array.from({ length: 10 }, (_, n) => ({ sku: `MUG-${n}`, color: "blue", grams: 310 })),
  description: "A mug for hot drinks. ".repeat(19),
  stock: 1_000_000_000,
});
const decrement = JSON.stringify({
  checks: [{ key, where: ["stock>=1"] }],
  mutations: [{ op: "add", key, field: "stock", value: -1 }],
});
const stockSql = "(value->'stock')::numeric";
const decrementSql =
  `update kv set value = jsonb_set(value, '{stock}', to_jsonb(${stockSql} - 1)) ` +
  `where key = $1 and ${stockSql} >= 1`;

/** Loads all in turns, and checks that every acknowledged decrement has lowered the stock. */
export async function runDecrementPart(settings: RunSettings, samples: Samples): Promise<void> {
  await using opened = new AsyncDisposableStack();
  const node = await AnkyloNode.start(`${settings.directory}/decrement`, []);
  opened.defer(() => node.remove());
  const { peer, api } = node;
  await api.batch([{ op: "set", key, value: JSON.parse(product) }]);
  const contenders: Contender[] = [
    {
      system: plainPuts,
      peer,
      operation: { kind: "json", line: `PUT /v1/kv/${key}`, body: product },
    },
    {
      system: "ankylo",
      peer,
      operation: { kind: "json", line: "POST /v1/txn", body: decrement },
      stock: async () => (await api.json<{ stock: number }>("GET", `/v1/kv/${key}`)).stock,
    },
  ];
  if (isInstalled("postgres")) {
    const postgres = await startPostgres();
    opened.defer(() => postgres.kill());
    postgres.run(
      `create table kv (key text primary key, value jsonb); insert into kv values ('${key}', '${product}');`,
    );
    contenders.push({
      system: "PostgreSQL",
      peer: postgres,
      operation: { kind: "query", text: decrementSql, arguments: [key] },
      stock: () => Number(postgres.run(`select ${stockSql} from kv`)),
    });
  } else settings.onStep("PostgreSQL is left out: it is not installed");
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    for (const { system, peer, operation, stock } of contenders) {
      const before = await stock?.();
      const result = await runMeteredLoad(peer, {
        ...{ operation, connectionCount, firstKey: 0, keyCount: 1, isFill: false },
        ...{ warmUpMs: settings.warmUpMs, durationMs: settings.loadMs },
      });
      if (stock !== undefined) ok(Number(before) - await stock() >= result.requestCount);
      const line = addLoad(samples, result, { load: "conditional decrements", system });
      settings.onStep(`${repetition}: ${line}`);
    }
  }
}
