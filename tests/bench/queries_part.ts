/**
 * Measures queries without an index over all real places, in turns with SQLite and `json_extract`.
 *
 * Ours are asked over HTTP, SQLite in this process. Both read files that are in memory, and must give one answer.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { inPieces, setOperation } from "../datasets/api.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import type { RunSettings, Samples } from "./samples.ts";

const field = (name: string) => `json_extract(value, '$.${name}')`;

/** Parameters, and the same in SQL. The first two have goals. */
const queries = {
  "filter on text": [
    "where=country=AT&limit=10000",
    `where ${field("country")} = 'AT' order by key`,
  ],
  "filter on numbers": [
    "where=lat>=47&where=lat<47.1&limit=10000",
    `where ${field("lat")} >= 47 and ${field("lat")} < 47.1 order by key`,
  ],
  "first ten of an order": ["order=-lat&limit=10", `order by ${field("lat")} desc, key limit 10`],
};
const warmUpCount = 2;

/** Fills both, and asks them in turns. */
export async function runQueriesPart(settings: RunSettings, samples: Samples): Promise<void> {
  // Other parts do without them.
  const { DatabaseSync } = await import("node:sqlite");
  const { places } = await import("../datasets/places.ts");
  const all = places(1).map((place) => {
    const { lat, lng } = place.value;
    return { ...place, value: { ...place.value, lat: Number(lat), lng: Number(lng) } };
  });
  const node = await AnkyloNode.start(`${settings.directory}/queries`, []);
  const sqlite = new DatabaseSync(`${settings.directory}/queries.sqlite`);
  try {
    await inPieces(all, {
      sizeOfPiece: 1_000,
      workerCount: 4,
      work: async (piece) => void await node.api.batch(piece.map(setOperation)),
    });
    await node.settle();
    sqlite.exec("create table kv (key text primary key, value text) without rowid; begin");
    const insert = sqlite.prepare("insert into kv values (?, ?)");
    for (const { key, value } of all) insert.run(key, JSON.stringify(value));
    sqlite.exec("commit; pragma cache_size = -262144");
    for (const [name, [parameters, clauses]] of Object.entries(queries)) {
      const select = sqlite.prepare(`select key, value from kv ${clauses}`);
      const path = `/v1/kv?prefix=city/&${parameters}`;
      const systems = {
        ankylo: async () =>
          (await node.api.json<{ entries: { key: string; value: unknown }[] }>("GET", path)).entries
            .map(({ key, value }) => [key, value]),
        SQLite: () => select.all().map(({ key, value }) => [key, JSON.parse(String(value))]),
      };
      for (let round = -warmUpCount; round < 3 * settings.repetitionCount; round++) {
        const answers = [];
        for (const [system, ask] of Object.entries(systems)) {
          const startMs = performance.now();
          answers.push(await ask());
          const value = performance.now() - startMs;
          if (round >= 0) {
            samples.add({ metric: `${name} over all places`, system, value, unit: "ms" });
          }
        }
        deepEqual(answers[0], answers[1]);
      }
      settings.onStep(`asked: ${name}`);
    }
  } finally {
    sqlite.close();
    await node.remove();
  }
}
