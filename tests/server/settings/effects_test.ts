/**
 * Shows for each stored setting that a change takes effect on a running node.
 *
 * Each node starts with a flag under which the effect would never occur, or only after a day.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { flagOf } from "../../../server/config/field.ts";
import { type StoredFieldName, storedFields } from "../../../server/config/stored_fields.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { type Flags, RunningNode, until } from "./running_node.ts";

interface Effect {
  readonly flags: Flags | ((folder: string) => Flags);
  /** @param store Stores a value of the setting. */
  show(node: RunningNode, store: (value: string) => Promise<unknown>): Promise<void>;
}

const kibibyte = 1_024;
const mebibyte = 1_048_576;

const effects: Readonly<Record<StoredFieldName, Effect>> = {
  retention: {
    flags: { retention: "1d" },
    async show(node, store) {
      const old = await node.overwrite("a");
      equal(await node.status("GET", old), 200);
      await store("0s");
      await node.untilDiscarded("a", old);
      await store("2d");
      await assertKept(node);
      await until(async () => /"2d"/.test((await node.call("GET", "/v1/admin/retention")).text));
    },
  },
  etcdHistoryMax: {
    flags: { retention: "0s" },
    async show(node, store) {
      await store("1GiB");
      const old = await assertKept(node);
      await store("0");
      await node.untilDiscarded("kept", old);
    },
  },
  autovacuum: {
    flags: { autovacuum: false, vacuumDeadRatio: 1 },
    show: (node, store) => assertReclaimed(node, () => store("true")),
  },
  vacuumDeadRatio: {
    flags: { vacuumDeadRatio: 100 },
    show: (node, store) => assertReclaimed(node, () => store("1")),
  },
  vacuumIoMax: {
    flags: { autovacuum: false, vacuumIoMax: 1 },
    show: (node, store) =>
      assertReclaimed(node, async () => (await store("0"), await node.run("vacuum"))),
  },
  vacuumInterval: {
    flags: { retention: "0s", vacuumInterval: "1d" },
    async show(node, store) {
      await node.fill("a", 32);
      // Only the periodic check flushes an idle tree.
      equal(await node.metric("tree_flushes_total"), 0);
      await store("100ms");
      await until(async () => await node.metric("tree_flushes_total") > 0);
    },
  },
  valueSizeMax: {
    flags: { valueSizeMax: "1KiB", etcdListen: "127.0.0.1:0" },
    async show(node, store) {
      deepEqual(await acceptedWrites(node), []);
      await store("4KiB");
      deepEqual(await acceptedWrites(node), [
        "put",
        "batch",
        "transaction",
        "patch",
        "job",
        "etcd",
      ]);
      await store("2000");
      deepEqual(await acceptedWrites(node), []);
      equal(await node.status("GET", "/v1/kv/put"), 200);
    },
  },
  queryEntriesMax: {
    flags: {},
    async show(node, store) {
      for (let at = 0; at < 40; at++) await node.put(`a/${at}`, { at });
      const path = "/v1/kv?prefix=a/&where=at=7&count_only";
      equal(await node.status("GET", path), 200);
      await store("5");
      match((await node.call("GET", path)).text, /"status":400.*\b5\b|\b5\b.*"status":400/);
    },
  },
  streamIdle: {
    flags: { streamIdle: "1d" },
    async show(node, store) {
      for (let at = 0; at < 32; at++) await node.put(`a/${at}`, new Uint8Array(mebibyte));
      using _patient = await node.stall("/v1/kv?prefix=a/", "application/x-ndjson");
      await until(async () => await node.metric("http_streams_open") === 1);
      await store("1s");
      using _impatient = await node.stall("/v1/kv?prefix=a/", "application/x-ndjson");
      await until(async () => await node.metric("http_streams_open") < 2);
    },
  },
  watchLagMax: {
    flags: { watchLagMax: "1d", streamIdle: "1d" },
    async show(node, store) {
      using _watch = await node.stall("/v1/watch?prefix=a/", "text/event-stream");
      for (let at = 0; at < 32; at++) await node.put(`a/${at}`, new Uint8Array(mebibyte));
      equal(await node.metric("watch_resets_total"), 0);
      await store("1s");
      await until(async () => {
        await node.put("a/0", 1);
        return await node.metric("watch_resets_total") > 0;
      });
    },
  },
  slowRequest: {
    flags: { slowRequest: "1d" },
    async show(node, store) {
      const slowOf = async (): Promise<string> =>
        JSON.stringify(JSON.parse((await node.call("GET", "/v1/admin/requests")).text).slow);
      await node.put("a", 1);
      equal(await slowOf(), "[]");
      await store("0s");
      await until(async () => (await node.put("a", 1), /putKey/.test(await slowOf())));
    },
  },
  archiveEvery: {
    flags: (folder) => ({ archive: `${folder}/archive`, archiveEvery: "1min" }),
    async show(node, store) {
      await untilProtected(node);
      await store("100ms");
      // At one a minute, the wait would end first.
      const count = await node.metric("archive_pieces_total");
      await until(async () => {
        await node.put("a", 1);
        return await node.metric("archive_pieces_total") > count + 5;
      });
    },
  },
  archiveBacklog: {
    flags: (folder) => ({ archive: `${folder}/archive`, archiveEvery: "100ms" }),
    async show(node, store) {
      await untilProtected(node);
      Deno.renameSync(`${node.folder}/archive`, `${node.folder}/unmounted`);
      Deno.writeTextFileSync(`${node.folder}/archive`, "");
      await store("1MiB");
      for (let at = 0; at < 4; at++) await node.put(`a/${at}`, new Uint8Array(mebibyte));
      await node.untilEvent(/"archive_gap"/);
    },
  },
  linkLogMax: {
    flags: {},
    async show(node, store) {
      await linkToLostPeer(node);
      await store("1MiB");
      for (let at = 0; at < 4; at++) await node.put(`a/${at}`, new Uint8Array(mebibyte));
      await node.untilEvent(/no longer retained for west.*the backlog reached/);
    },
  },
  linkRetention: {
    flags: {},
    async show(node, store) {
      await linkToLostPeer(node);
      await store("1s");
      await node.put("a", 1);
      await node.untilEvent(/no longer retained for west.*unreachable for too long/);
    },
  },
};

const workers = { httpWorkers: "2", httpWorkersAlways: true };
const setups: Readonly<Record<string, Flags>> = {
  "on the main thread": {},
  "with HTTP workers": workers,
  "with HTTP workers and data threads": { ...workers, dataThreads: 2, shards: 2 },
};

Deno.test("every stored setting has a test of its effect", () => {
  deepEqual(Object.keys(effects).sort(), storedFields.map(({ name }) => name).sort());
});

for (const [index, [where, setup]] of Object.entries(setups).entries()) {
  for (const [at, [name, { flags, show }]] of Object.entries(effects).entries()) {
    // In the gate, the first two setups divide the settings.
    const ignore = !isSweep && !(isLongRun && at % 2 === index);
    Deno.test(`a stored ${name} takes effect ${where}`, { ignore }, async () => {
      await using node = await RunningNode.start((folder) => (
        { ...typeof flags === "function" ? flags(folder) : flags, ...setup }
      ));
      await show(node, (value) => node.run(`cluster-settings ${flagOf({ name })} ${value}`));
    });
  }
}

/** Checks that an old version outlives a version of the same age that has a retention of zero. Returns its path. */
async function assertKept(node: RunningNode): Promise<string> {
  equal(await node.status("PUT", "/v1/admin/retention?prefix=brief", { retention: "0s" }), 200);
  const [kept, brief] = [await node.overwrite("kept"), await node.overwrite("brief")];
  await until(async () => {
    for (const key of ["kept", "brief"]) await node.put(key, 3);
    await node.run("vacuum");
    return await node.status("GET", brief) === 410;
  });
  equal(await node.status("GET", kept), 200);
  return kept;
}

/** Makes a third of a table dead, and checks that an action frees its space. */
async function assertReclaimed(node: RunningNode, act: () => Promise<unknown>): Promise<void> {
  await node.fill("a", 64);
  await node.fill("a", 32);
  await node.run("vacuum --io-limit 1GiB");
  await node.run("cluster-settings --retention 0s --vacuum-interval 100ms");
  const deadBytes = (): Promise<number> => node.metric("tree_reclaimable_bytes");
  await until(async () => await deadBytes() > 384 * kibibyte);
  await act();
  // The watermark may have stopped among the last writes. An idle tree raises it only to free a tenth of its size.
  await until(async () => await deadBytes() < 192 * kibibyte);
}

/** Returns the ways in which a value of about 3,000 bytes can be written. */
async function acceptedWrites(node: RunningNode): Promise<string[]> {
  const value = "x".repeat(3_000);
  const isOk = async (...request: Parameters<RunningNode["call"]>): Promise<boolean> => {
    const { status, text } = await node.call(...request);
    const isRefused = status >= 400 || text.includes("too_large");
    if (isRefused) match(text, /too_large/);
    return !isRefused;
  };
  const send = async (url: string, init: RequestInit): Promise<boolean> => {
    const response = await fetch(url, init);
    const text = await response.text();
    if (!response.ok) match(text, /too.large/);
    return response.ok;
  };
  // Each patch is below the limit, so only the replica finds the result too large.
  const patch = async (): Promise<boolean> => {
    await node.put("patch", {});
    for (const field of "abcd") {
      const init = {
        method: "PATCH",
        headers: { "content-type": "application/merge-patch+json" },
        body: JSON.stringify({ [field]: value.slice(0, 750) }),
      };
      if (!await send(`${node.server.url}/v1/kv/patch`, init)) return false;
    }
    return true;
  };
  const set = (key: string): object[] => [{ op: "set", key, value }];
  const results = {
    put: await isOk("PUT", "/v1/kv/put", value),
    batch: await isOk("POST", "/v1/batch", { operations: [...set("b1"), ...set("b2")] }),
    transaction: await isOk("POST", "/v1/txn", { mutations: set("transaction") }),
    patch: await patch(),
    job: await isOk("POST", "/v1/queue/mail/jobs", value),
    etcd: await send(`${node.server.etcdUrl}/v3/kv/put`, {
      method: "POST",
      body: JSON.stringify({ key: btoa("etcd"), value: btoa(value) }),
    }),
  };
  return Object.entries(results).filter(([, isAccepted]) => isAccepted).map(([way]) => way);
}

async function untilProtected(node: RunningNode): Promise<void> {
  await node.put("a", 0);
  await until(async () =>
    /"protected":true/.test((await node.call("GET", "/v1/admin/archive")).text)
  );
}

async function linkToLostPeer(node: RunningNode): Promise<void> {
  await using peer = await RunningNode.start({});
  await node.run(`link add west ${peer.server.url} --as east`);
  await node.put("linked", 1);
  await until(async () => await peer.status("GET", "/v1/kv/linked") === 200);
  await until(async () => /"running"/.test((await node.call("GET", "/v1/admin/links")).text));
  ok(!/no longer retained/.test((await node.call("GET", "/v1/events")).text));
}
