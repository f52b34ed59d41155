/**
 * Measures pages of 100 real places through an index, in turns with PostgreSQL, Deno KV and SQLite.
 *
 * One generator loads all of them, with as many connections, and parses no row. PostgreSQL has `jsonb`, indexes on
 * expressions and a prepared statement. Deno KV and SQLite stand behind `lookup_server.ts`. All must give one answer.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { freePorts } from "../support/free_ports.ts";
import { Api, inPieces } from "../datasets/api.ts";
import type { Place } from "../datasets/places.ts";
import { AnkyloNode, until } from "./ankylo_node.ts";
import { chosenCases } from "./cases.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import type { StoreName } from "./lookup_server.ts";
import { isInstalled, type Peer, peerOf } from "./peers.ts";
import { type Postgres, startPostgres } from "./postgres.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { locked } from "../support/lockfile.ts";

type Entry = Pick<Place, "key" | "value">;

interface Lookup {
  /** The argument is appended. */
  readonly path: string;
  readonly sql: string;
  readonly arguments: readonly string[];
}

const connectionCount = 16;
const limit = 100;
/** Every such argument is compared. */
const comparedStep = 10;
const stores: readonly StoreName[] = ["Deno KV", "Deno KV, copies", "SQLite"];
const country = "(value->>'country')";
const lat = "((value->'lat')::float8)";

/** Fills all, compares their answers, and loads them in turns. */
export async function runLookupsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const chosen = chosenCases(settings, ["PostgreSQL", ...stores]);
  // Other parts do without them.
  const { places } = await import("../datasets/places.ts");
  const all = places(1).map(({ key, value }): Entry => ({
    key,
    value: { ...value, lat: Number(value.lat), lng: Number(value.lng) },
  }));
  const node = await AnkyloNode.start(`${settings.directory}/lookups`, []);
  const peers = new Map<string, Peer | Postgres>([["ankylo", node.peer]]);
  try {
    for (const field of ["country", "lat"]) await node.declareIndex("city/", field);
    await until("the indexes", () => node.isBuilt());
    await node.fillWith(all.length, (number) => all[number]);
    await node.api.job("/v1/admin/analyze", { body: {} });
    if (!chosen.includes("PostgreSQL")) settings.onStep("PostgreSQL is left out");
    else if (isInstalled("postgres")) {
      const postgres = await startPostgres();
      peers.set("PostgreSQL", postgres);
      fillPostgres(postgres, all);
    } else settings.onStep("PostgreSQL is left out: it is not installed");
    for (const name of stores.filter((name) => chosen.includes(name))) {
      settings.onStep(`filling ${name}`);
      const peer = await startStore(name, `${settings.directory}/lookups-${peers.size}.sqlite`);
      peers.set(name, peer);
      await inPieces(all, {
        sizeOfPiece: 300,
        workerCount: 1,
        work: async (body) => void await apiOf(peer).json("POST", "/", { body }),
      });
    }
    for (const [what, lookup] of Object.entries(lookupsOf(all))) {
      const wanted = await answersOf(node.peer, lookup);
      for (const page of wanted) equal(page.length, limit);
      for (const peer of [...peers.values()].slice(1)) {
        deepEqual(await answersOf(peer, lookup), wanted);
      }
      for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
        for (const [system, peer] of peers) {
          const text = "run" in peer ? lookup.sql : lookup.path;
          const result = await runMeteredLoad(peer, {
            operation: { kind: "query", text, arguments: lookup.arguments },
            ...{ connectionCount, firstKey: 0, keyCount: lookup.arguments.length, isFill: false },
            ...{ warmUpMs: settings.warmUpMs, durationMs: settings.loadMs },
          });
          const line = addLoad(samples, result, { load: `100 by an index on ${what}`, system });
          settings.onStep(`${repetition}: ${line}`);
        }
      }
    }
  } finally {
    for (const peer of [...peers.values()].slice(1)) await peer.kill();
    await node.remove();
  }
}

/** The places of a country are neighbours in the order of keys. Those of a latitude lie all over. */
function lookupsOf(all: readonly Entry[]): Record<string, Lookup> {
  const path = `/v1/kv?prefix=city/&limit=${limit}`;
  const select = (clauses: string) => `select key, value from kv where ${clauses} limit ${limit}`;
  const countries = Map.groupBy(all, ({ value }) => String(value.country));
  const lats = Float64Array.from(all, ({ value }) => Number(value.lat)).sort().slice(0, -limit);
  return {
    text: {
      path: `${path}&where=country=`,
      sql: select(`${country} = $1 order by key`),
      arguments: [...countries].filter(([, list]) => list.length >= limit).map(([name]) => name),
    },
    numbers: {
      path: `${path}&order=lat&where=lat%3E=`,
      sql: select(`${lat} >= $1 order by ${lat}, key`),
      arguments: Array.from(lats.filter((_, at) => at % limit === 0), String),
    },
  };
}

function fillPostgres(postgres: Postgres, all: readonly Entry[]): void {
  const rows = all.map(({ key, value }) =>
    `${key}\t${JSON.stringify(value)}`.replaceAll("\\", "\\\\")
  );
  postgres.run([
    "create table kv (key text primary key, value jsonb);",
    "copy kv from stdin;",
    rows.join("\n"),
    "\\.",
    `create index on kv (${country}, key);`,
    `create index on kv (${lat}, key);`,
    "vacuum analyze kv; checkpoint;",
  ].join("\n"));
}

function startStore(name: StoreName, file: string): Promise<Peer> {
  const [port] = freePorts(1);
  const program = fileURLToPath(new URL("./lookup_server.ts", import.meta.url));
  const given = ["run", ...locked, "-A", "--no-check", program, name, file, `${port}`];
  return peerOf(spawn(Deno.execPath(), given, { stdio: "ignore" }), { name: "bare", port });
}

function apiOf({ port }: Peer): Api {
  return new Api({ url: `http://127.0.0.1:${port}` });
}

async function answersOf(peer: Peer | Postgres, lookup: Lookup): Promise<Entry[][]> {
  const compared = lookup.arguments.filter((_, at) => at % comparedStep === 0);
  if ("run" in peer) {
    const script = compared.map((argument) => `execute q('${argument}');\n\\echo\n`).join("");
    return peer.run(`prepare q as ${lookup.sql};\n${script}`).trimEnd().split("\n\n").map((page) =>
      page.split("\n").map((row) => row.split("\t"))
        .map(([key, value]) => ({ key, value: JSON.parse(value) }))
    );
  }
  const pages = [];
  for (const argument of compared) {
    const { entries } = await apiOf(peer).json<{ entries: Entry[] }>("GET", lookup.path + argument);
    pages.push(entries.map(({ key, value }) => ({ key, value })));
  }
  return pages;
}
