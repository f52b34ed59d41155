/**
 * Compares totals of the real places, through HTTP workers and four shards, with PostgreSQL's `numeric`.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { parseExactJson } from "../../server/formats/exact_json.ts";
import { isInstalled } from "../bench/peers.ts";
import { startPostgres } from "../bench/postgres.ts";
import { areProgramsRequired, untilPasses } from "../support/installed_programs.ts";
import { ServerProcess } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { Api } from "./api.ts";

interface Row {
  readonly value?: unknown;
  readonly count: number;
  readonly [kind: string]: unknown;
}

/** The parameters of a query, its grouping, and its SQL condition. */
const cases: readonly (readonly [query: string, group: readonly string[], where: string])[] = [
  ["", [], "true"],
  ["", ["country"], "true"],
  ["", ["country", "admin1"], "true"],
  ["&where=lat>=47.5&where=lng<20&index=none", ["country", "admin1"], "lat >= 47.5 AND lng < 20"],
  ["&where=lat>=47.5&where=lng<20&index=lat", ["country", "admin1"], "lat >= 47.5 AND lng < 20"],
  ["&where=country:AT,CH", ["country", "admin1", "admin2", "name"], "country IN ('AT', 'CH')"],
  ["&where=lat>90", [], "lat > 90"],
];

// Guarantee: QRY-4
Deno.test({
  name: "totals of 171,075 real places equal those of PostgreSQL",
  ignore: !isSweep || !(areProgramsRequired || isInstalled("postgres")),
  async fn() {
    await using stack = new AsyncDisposableStack();
    const dataDirectory = await Deno.makeTempDir({ prefix: "ankylo_totals_" });
    stack.defer(() => Deno.remove(dataDirectory, { recursive: true }));
    const server = await ServerProcess.start({
      dataDirectory,
      arguments: ["--shards", "4", "--http-workers-always", "--http-workers", "1"],
    });
    stack.defer(() => server.kill());
    const postgres = await startPostgres();
    stack.defer(() => postgres.kill());
    const api = new Api({ url: server.url, timeout: "2m" });

    // The source has coordinates as strings, and an empty string for a missing region.
    const all = (await import("./places.ts")).places(1).map(({ key, value }) => ({
      op: "set",
      key,
      value: { ...value, lat: +value.lat, lng: +value.lng, admin2: value.admin2 || undefined },
    }));
    await api.json("PUT", "/v1/admin/indexes?prefix=city/&fields=lat", { status: 202 });
    for (let start = 0; start < all.length; start += 1_000) {
      await api.batch(all.slice(start, start + 1_000));
    }
    await untilPasses(async () =>
      ok((await api.send("GET", "/v1/admin/indexes")).body.includes('"ready"'))
    );
    const lines = all.map(({ value }) => JSON.stringify(value).replaceAll("\\", "\\\\"));
    postgres.run(`
      CREATE UNLOGGED TABLE documents (value json);
      COPY documents FROM STDIN;\n${lines.join("\n")}\n\\.
      CREATE UNLOGGED TABLE city AS SELECT c.* FROM documents, json_to_record(value)
        AS c (name text, country text, admin1 text, admin2 text, lat numeric, lng numeric);`);

    for (const [query, group, where] of cases) {
      const grouping = group.length === 0 ? "" : `GROUP BY ${group} ORDER BY ${group}`;
      const value = group.length > 1 ? `json_build_array(${group})` : group.at(0) ?? "null";
      const expected = postgres.run(`
        SELECT json_build_object(
          'value', ${value}, 'count', count(*),
          'sum', json_build_object('lat', trim_scale(sum(lat)), 'lng', trim_scale(sum(lng))),
          'avg', json_build_object('lat', (sum(lat)::numeric(80, 60) / count(lat))::float8),
          'min', json_build_object('lng', min(lng), 'admin2', min(admin2)),
          'max', json_build_object('lat', max(lat), 'name', max(name)))
        FROM city WHERE ${where} ${grouping};`).trim().split("\n").map(parseExactJson) as Row[];
      const path = `/v1/kv?prefix=city/&sum=lat,lng&avg=lat&min=lng,admin2&max=lat,name${query}`;
      const { status, body } = await api.send(
        "GET",
        group.length ? `${path}&group=${group}` : path,
      );
      equal(status, 200, body);
      const { versionstamp: _, ...found } = parseExactJson(body) as Row;
      const rows = (found.groups ?? [{ value: null, ...found }]) as Row[];
      equal(rows.length, expected.length);
      for (const [at, row] of rows.entries()) deepEqual(comparable(row), comparable(expected[at]));
    }
  },
});

/** PostgreSQL spells small doubles with an exponent. */
function comparable(row: Row): readonly unknown[] {
  return [JSON.stringify({ ...row, avg: undefined }), JSON.parse(JSON.stringify(row.avg))];
}
