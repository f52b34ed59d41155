/**
 * A running node that has every kind of data in every area, each with its marker (`markers.ts`).
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { RouteDescription } from "../../../server/requests/exchange/route.ts";
import { Node } from "../../../server/node/node.ts";
import { RequestServer } from "../../../server/requests/pipeline/request_server.ts";
import {
  type Caller,
  errorOf,
  escaped,
  type Json,
  rootToken,
  until,
} from "../../conformance/caller.ts";
import type { Nodes } from "../../conformance/nodes.ts";
import { type Pipeline, pipelineObservers } from "../../support/held_resources.ts";
import { Gateway } from "../api/etcd/gateway_client.ts";
import { textKey } from "../api/kv_connect/kv_client.ts";
import { areas, areasIn, border, markerOf } from "./markers.ts";

export interface PlantedNode {
  readonly node: Node;
  readonly server: RequestServer;
  readonly root: Caller;
  readonly etcdUrl: string;
  /** Those of both ports. */
  readonly routes: readonly RouteDescription[];
  readonly known: Known;
}

/** Identifiers that a client may have obtained from another. */
export interface Known {
  readonly versionstamp: string;
  readonly revision: number;
  readonly cursors: readonly string[];
  readonly leases: string[];
  readonly items: readonly string[];
  readonly conflicts: readonly string[];
}

/** Starts a node with the etcd port. A linked one has conflicts, and cannot have the unique index. */
export async function plantedNode(
  nodes: Nodes,
  { flags, isLinked }: { flags: Readonly<Record<string, string>>; isLinked: boolean },
): Promise<PlantedNode> {
  const started = await startObserved(nodes, flags);
  const { root, server, etcdUrl } = started;
  // Jobs are refused until every data thread has joined.
  await until(async () => await errorOf(writeKeys(root)) === undefined);
  const versionstamp = await writeKeys(root);
  const revision = await new Gateway(etcdUrl, rootToken).put("revision");
  await root.http("PUT /v1/admin/indexes?prefix=db/&fields=n");
  await root.http("PUT /v1/admin/indexes?prefix=db/&fields=unique", {
    body: { unique: !isLinked },
  });
  await until(async () =>
    (await root.http("GET /v1/admin/indexes")).indexes.every(({ state }: Json) => state === "ready")
  );
  const items: string[] = [];
  for (const area of areas) {
    const prefix = `db/${area}/${markerOf(area)}`;
    await root.http(`PUT /v1/admin/quotas?prefix=${prefix}`, { body: { bytes: "1GiB" } });
    await root.http(`PUT /v1/admin/retention?prefix=${prefix}`, { body: { retention: "1d" } });
    await root.http(`PUT /v1/kv/${prefix}-unique`, { body: { unique: area } });
    const token = { name: `reader-${area}`, rights: [{ prefix, partial: true, can: "read" }] };
    await root.http("POST /v1/admin/tokens", { body: token });
    for (const queue of [`${prefix}-q`, `db/${area}/q`, `db/${area}/q/dead`]) {
      await root.http(`POST /v1/queue/${escaped(queue)}`, { body: markerOf(area) });
    }
    // The metrics list the queues that have consumers.
    await root.http(`POST /v1/queue/${escaped(`${prefix}-q`)}/take?for=1h`);
    items.push((await root.http(`POST /v1/queue/${escaped(`db/${area}/q`)}/take?for=1h`)).id);
  }
  const cursors: string[] = [];
  for (const query of ["", "&reverse", "&order=n", "&prefix=db/", "&prefix=db/c/"]) {
    cursors.push((await root.http(`GET /v1/kv?limit=1${query}`)).cursor);
  }
  const conflicts = isLinked ? await plantConflicts(nodes, root) : [];
  ok([versionstamp, ...items, ...cursors, ...conflicts].every((id) => typeof id === "string"));
  const known = { versionstamp, revision, cursors, items, conflicts, leases: [] };
  return { ...started, routes: server.routes, known };
}

/** Writes the keys and jobs again, which also gives every watch an event. Returns the versionstamp. */
export async function writeKeys(root: Caller): Promise<string> {
  const mutations = areas.flatMap((area, n) => {
    const marker = markerOf(area);
    const names = ["k", "constant", `k/${marker}`, `${marker}/k`, textKey("k"), textKey(marker)];
    const around = ["", `.${markerOf(border)}`, "0", `0${markerOf(border)}`];
    const value = { n, text: marker, [marker]: 1 };
    return [
      ...names.map((name) => ({ op: "set", key: `db/${area}/${name}`, value })),
      ...around.map((end) => (
        { op: "set", key: `db/${area}${end}`, value: { n, text: markerOf(border) } }
      )),
      { op: "enqueue", queue: `db/${area}/q`, value, jobId: "job", replace: true },
    ];
  });
  const ofDefaultDatabase = { op: "set", key: textKey("k"), value: markerOf(border) };
  const body = { mutations: [...mutations, ofDefaultDatabase] };
  return (await root.http("POST /v1/txn", { body })).versionstamp;
}

/** Reads a key of every area often enough for the sample of hot keys. */
export async function heatKeys(root: Caller): Promise<void> {
  const reads = areas.map((area) => `db/${area}/k/${markerOf(area)}`);
  await until(async () => {
    await Promise.all(reads.map((key) => root.http(`GET /v1/kv/${key}`)));
    return areasIn(JSON.stringify(await root.http("GET /v1/hot?limit=100"))).includes("c");
  });
}

/** Leaves a cursor open whose shape has the marker of an area that no limited token may read. */
export async function plantRunning(root: Caller): Promise<void> {
  await root.http(`GET /v1/kv?prefix=db/c/&where=${markerOf("c")}=1&limit=1`);
  ok(areasIn(JSON.stringify(await root.http("GET /v1/running"))).includes("c"));
}

/** Grants a lease with a key in an area, and returns its ID. */
export async function plantLease(
  owner: Caller,
  { area, etcdId }: { readonly area: string; readonly etcdId: bigint },
): Promise<string> {
  const { id } = await owner.http("POST /v1/leases", { body: { ttl: "1h", etcdId: `${etcdId}` } });
  await owner.http(`PUT /v1/kv/db/${area}/${markerOf(area)}?lease=${id}`, { body: markerOf(area) });
  return id;
}

async function plantConflicts(nodes: Nodes, root: Caller): Promise<string[]> {
  const { root: west } = await nodes.start({ httpWorkers: "0" });
  const prefixes = areas.map((area) => `db/${area}/linked`);
  for (const [at, area] of areas.entries()) {
    await root.http(`PUT /v1/kv/${prefixes[at]}`, { body: markerOf(area) });
    await west.http(`PUT /v1/kv/${prefixes[at]}`, { body: `${markerOf(area)} of west` });
  }
  const body = { url: west.url, as: "east", token: rootToken, prefixes, partial: true };
  await root.http("PUT /v1/admin/links/west", { body });
  let conflicts: Json[] = [];
  await until(async () => {
    ({ conflicts } = await root.http("GET /v1/conflicts"));
    return conflicts.length === areas.length;
  });
  return conflicts.toSorted((a, b) => a.key < b.key ? -1 : 1).map(({ id }) => id);
}

/** A server exposes neither its node nor its pipeline. */
async function startObserved(
  nodes: Nodes,
  flags: Readonly<Record<string, string>>,
): Promise<Omit<PlantedNode, "routes" | "known">> {
  const seen: { node?: Node; server?: RequestServer } = {};
  const observe = (pipeline: Pipeline): void => {
    if (pipeline instanceof RequestServer) seen.server = pipeline;
  };
  const { open } = Node;
  Node.open = async (config) => seen.node = await open.call(Node, config);
  pipelineObservers.add(observe);
  try {
    const { root, etcdUrl } = await nodes.start({
      etcdListen: "127.0.0.1:0",
      httpWorkers: "0",
      logLevel: "error",
      retention: "1h",
      ...flags,
    });
    await until(async () => (await root.http("GET /v1/cluster")).shardLeaders.every(Boolean));
    ok(seen.node !== undefined && seen.server !== undefined);
    return { node: seen.node, server: seen.server, root, etcdUrl };
  } finally {
    Node.open = open;
    pipelineObservers.delete(observe);
  }
}
