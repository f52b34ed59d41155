/**
 * Compares Ankylo with a real etcd on random KV, Lease and Watch requests.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { canUse, startListening, untilPasses } from "../../../support/installed_programs.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { Gateway } from "./gateway_client.ts";
import { RandomRequests } from "./random_requests.ts";
import { ServerPair } from "./server_pair.ts";

const stepCountMin = 600;
const stepCountMax = 10_000;

/** A seed continues until it has reached all of these cases. */
const wantedCases = [
  ...["truncated range", "past range", "put with previous", "delete of several keys"],
  ...["failed txn", "nested txn", "txn that reads after a write", "txn with several puts"],
  ...["VALUE", "VERSION", "CREATE", "MOD", "LEASE"].flatMap((target) =>
    [true, false].map((outcome) => `${target} compare is ${outcome}`)
  ),
  ...["lease with keys", "revocation with keys", "renewal", "compaction"],
  ...[
    "refused watch",
    "compacted watch",
    "delete event with previous",
    "revision with several events",
  ],
  ...[
    "key is not provided",
    "key not found",
    "value is provided",
    "lease is provided",
    "duplicate key given in txn request",
    "requested lease not found",
    "lease already exists",
    "too large lease TTL",
    "mvcc: required revision has been compacted",
    "mvcc: required revision is a future revision",
  ].map((text) => `etcdserver: ${text}`),
];

function casesOfCall(path: string, request: Json, response: Json, hasWritten: boolean) {
  if (response.message !== undefined) return { [response.message]: true };
  const operations = (response.responses ?? []).flatMap(Object.keys).join();
  const succeeded = response.succeeded === true;
  return {
    "truncated range": response.more,
    "past range": request.revision && response.kvs,
    "put with previous": response.prev_kv,
    "delete of several keys": response.prev_kvs?.length > 1,
    "failed txn": !succeeded && operations && hasWritten,
    "nested txn": /txn/.test(operations),
    "txn that reads after a write": /put.*response_range/.test(operations),
    "txn with several puts": /put.*put/.test(operations),
    [`${request.compare?.[0]?.target} compare is ${succeeded}`]: request.compare?.length === 1,
    "lease with keys": response.keys,
    "revocation with keys": path === "lease/revoke" && hasWritten,
    "renewal": path === "lease/keepalive" && response.TTL,
    "compaction": path === "kv/compaction",
  };
}

function casesOfWatch({ events = [], compact_revision, cancel_reason }: Json) {
  const revisions = new Set(events.map(({ kv }: Json) => kv.mod_revision));
  return {
    "refused watch": cancel_reason,
    "compacted watch": compact_revision,
    "delete event with previous": events.some((event: Json) => event.type && event.prev_kv),
    "revision with several events": revisions.size < events.length,
  };
}

/** Returns the wanted cases that it has not reached. */
async function compareServers(pair: ServerPair, seed: number): Promise<string[]> {
  const requests = new RandomRequests(seed, pair);
  const missing = new Set(wantedCases);
  const note = (cases: object) => {
    for (const [name, isReached] of Object.entries(cases)) if (isReached) missing.delete(name);
  };
  const call = async (path: string, request: Json) => {
    const before = pair.current;
    const response = await pair.call(path, request);
    note(casesOfCall(path, request, response, pair.current > before));
  };
  await call("kv/put", { key: "app" });
  for (let step = 0; step < (missing.size > 0 ? stepCountMax : stepCountMin); step++) {
    if (requests.oneIn(60)) {
      // Whether a compaction cancels a watch that is catching up depends on timing.
      for (const result of await pair.finishWatches()) note(casesOfWatch(result));
      await call("kv/compaction", requests.compaction());
    } else if (requests.oneIn(15)) note(casesOfWatch(await pair.watch(requests.watch())));
    else await call(...requests.call());
  }
  await pair.finishWatches();
  return [...missing];
}

Deno.test(
  "etcd: random requests get the same responses as from a real etcd",
  { ignore: !isLongRun || !canUse("etcd") },
  withShare({ few: 1, sweep: 2 }, async (share) => {
    for (const seed of share.of(numbersTo(30))) {
      await using nodes = new Nodes();
      const { etcdUrl } = await nodes.start({ etcdListen: "127.0.0.1:0", shards: "3" });
      const ports = freePorts(2);
      const [client, peer] = ports.map((port) => `http://127.0.0.1:${port}`);
      await using _etcd = await startListening([
        ...["etcd", `--data-dir=${nodes.newPath()}`, `--initial-cluster=default=${peer}`],
        ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`],
        ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
        ...["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync"],
      ], ports[0]);
      const reference = new Gateway(client);
      await untilPasses(async () => {
        deepEqual((await reference.call("kv/range", { key: "app" })).header.revision, "1");
      });
      await using pair = new ServerPair(reference, new Gateway(etcdUrl, rootToken));
      deepEqual(await compareServers(pair, seed), []);
    }
  }),
);
