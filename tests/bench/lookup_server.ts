/**
 * Deno KV or SQLite behind the least HTTP that answers the queries of `lookups_part.ts` as we do.
 *
 * Run as `deno run -A tests/bench/lookup_server.ts STORE FILE PORT`. It takes the places from `POST /`.
 *
 * @module
 */
import { DatabaseSync } from "node:sqlite";
import type { Place } from "../datasets/places.ts";

/** The index of `Deno KV` has the keys of the places; that of `Deno KV, copies` has their values too. */
export type StoreName = "Deno KV" | "Deno KV, copies" | "SQLite";

type Entry = Pick<Place, "key" | "value">;

/** Each lookup returns the JSON of up to 100 entries. */
interface Store {
  fill(entries: readonly Entry[]): void | Promise<void>;
  ofCountry(country: string): string | Promise<string>;
  fromLat(lat: number): string | Promise<string>;
}

const limit = 100;
/** The most that `getMany` takes. */
const getCountMax = 10;

async function denoKv(path: string, hasCopies: boolean): Promise<Store> {
  const kv = await Deno.openKv(path);
  const lookUp = async (selector: Deno.KvListSelector) => {
    const found = await Array.fromAsync(kv.list(selector, { limit }));
    const keys = found.map(({ key }) => key[2]);
    const values = hasCopies ? found : (await Promise.all(Array.from(
      { length: Math.ceil(keys.length / getCountMax) },
      (_, piece) =>
        kv.getMany(
          keys.slice(piece * getCountMax, (piece + 1) * getCountMax).map((key) => ["place", key]),
        ),
    ))).flat();
    return JSON.stringify(values.map(({ value }, at) => ({ key: keys[at], value })));
  };
  return {
    async fill(entries) {
      const commit = kv.atomic();
      for (const { key, value } of entries) {
        commit.set(["place", key], value);
        for (const field of ["country", "lat"]) {
          commit.set([field, value[field], key], hasCopies ? value : null);
        }
      }
      await commit.commit();
    },
    ofCountry: (country) => lookUp({ prefix: ["country", country] }),
    fromLat: (lat) => lookUp({ prefix: ["lat"], start: ["lat", lat] }),
  };
}

function sqlite(path: string): Store {
  const database = new DatabaseSync(path);
  const [country, lat] = ["country", "lat"].map((name) => `json_extract(value, '$.${name}')`);
  database.exec(`
    pragma journal_mode = wal; pragma cache_size = -262144;
    create table kv (key text primary key, value text) without rowid;
    create index by_country on kv (${country});
    create index by_lat on kv (${lat})`);
  const insert = database.prepare("insert into kv values (?, ?)");
  const lookUp = (clauses: string) => {
    const select = database.prepare(`select key, value from kv where ${clauses} limit ${limit}`);
    return (argument: string | number) =>
      `[${
        select.all(argument).map(({ key, value }) =>
          `{"key":${JSON.stringify(key)},"value":${value}}`
        )
      }]`;
  };
  return {
    fill(entries) {
      database.exec("begin");
      for (const { key, value } of entries) insert.run(key, JSON.stringify(value));
      database.exec("commit");
    },
    ofCountry: lookUp(`${country} = ? order by key`),
    fromLat: lookUp(`${lat} >= ? order by ${lat}, key`),
  };
}

if (import.meta.main) {
  const [name, path, port] = Deno.args as [StoreName, string, string];
  const store = name === "SQLite" ? sqlite(path) : await denoKv(path, name !== "Deno KV");
  Deno.serve({ hostname: "127.0.0.1", port: Number(port) }, async (request) => {
    if (request.method === "POST") {
      await store.fill(await request.json());
      return Response.json({});
    }
    const { url } = request;
    const argument = url.slice(url.lastIndexOf("=") + 1);
    const entries = url.includes("country")
      ? store.ofCountry(argument)
      : store.fromLat(Number(argument));
    return new Response(`{"entries":${await entries}}`);
  });
}
