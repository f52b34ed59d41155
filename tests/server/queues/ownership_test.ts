import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import { itemName } from "../../../server/queues/formats/queue_item.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { type HttpDoor, openDoor } from "../../sim/cluster/http_door.ts";
import { LinkedClusters, type SiteShape } from "../links/linked_clusters.ts";

interface Reply {
  readonly status: number;
  readonly body: ReturnType<typeof JSON.parse>;
  readonly warning: string;
}

/** Sends a request, given as its method and target, to one cluster. */
type Send = (line: string, body?: unknown, headers?: Record<string, string>) => Promise<Reply>;

interface Scene {
  readonly all: LinkedClusters;
  readonly east: Send;
  readonly west: Send;
  readonly north: Send;
}

const pair = { east: {}, west: { shardCount: 2 } };
const enqueue = "POST /v1/queue/mail";
const take = "POST /v1/queue/mail/take?for=1h";
const release = "POST /v1/queues/mail/release";
const adopt = "POST /v1/queues/mail/adopt?from=east";

async function withClusters(
  shapes: Record<string, SiteShape>,
  test: (scene: Scene) => Promise<void>,
): Promise<void> {
  await using all = await LinkedClusters.open(shapes);
  const closing = new AbortController();
  const doors = new Map<Node, HttpDoor>();
  const sender = (nodeName: string): Send => async (line, body, given) => {
    const { node } = all.site(nodeName);
    const door = doors.get(node) ?? openDoor({
      ...{ node, nodeName, clock: all.clock, logger: silentLogger, closing: closing.signal },
      readPolicy: "local",
      onFatal: (error) => all.faults.push(error),
    });
    doors.set(node, door);
    const [method, target] = line.split(" ");
    const headers = { "content-type": "application/json", ...given };
    const init = { method, headers, body: JSON.stringify(body) };
    const response = await door(new Request(`http://localhost${target}`, init));
    const warning = response.headers.get("ankylo-warning") ?? "";
    return { status: response.status, body: JSON.parse(await response.text() || "null"), warning };
  };
  try {
    await test({ all, east: sender("east"), west: sender("west"), north: sender("north") });
  } finally {
    closing.abort();
  }
}

/** Returns the counts of the queue that are not 0. */
async function countsIn(send: Send): Promise<object> {
  const { body } = await send("GET /v1/queue/mail");
  const names = ["ready", "delayed", "leased", "dead", "remote"].filter((name) => body[name] !== 0);
  return Object.fromEntries(names.map((name) => [name, body[name]]));
}

/** Leaves one job in each state, named after it. Returns the item ID of the running one. */
async function fillStates(send: Send): Promise<string> {
  await send(`${enqueue}?job_id=dead`, {});
  await send(release, { id: (await send(take)).body.id, dead: true });
  await send(`${enqueue}?job_id=running&attempts=1`, {});
  const { id } = (await send(take)).body;
  await send(`${enqueue}?job_id=delayed&delay=1h`, {});
  await send(`${enqueue}?job_id=ready`, {});
  return id;
}

const oneInEachState = { ready: 1, delayed: 1, leased: 1, dead: 1 };

// Guarantee: REP-4
Deno.test("no queue operation changes the job of another cluster", () =>
  withClusters(pair, async ({ all, east, west }) => {
    const id = await fillStates(east);
    await all.link("east", "west");
    await all.settled();
    deepEqual(await countsIn(west), { remote: 4 });
    equal((await west("GET /v1/queue/mail")).body.oldestAgeMs, null);
    equal((await west("GET /v1/queues/mail/jobs/ready")).body.cluster, "east");
    equal((await west("GET /v1/queue/mail?peek=1")).body.items[0].cluster, "east");
    equal((await west(`${enqueue}?job_id=ready`, {})).body.added, false);

    const queue = "POST /v1/queues/mail";
    const skipping = [take, `${take}&wait=1s`, "POST /v1/queue/mail/dead/take", `${queue}/redrive`];
    for (const line of [...skipping, `${queue}/purge`, `${queue}/purge?state=waiting`]) {
      match((await west(line)).warning, /^remote_jobs: .* east /, line);
    }
    const edit = { op: "merge", key: `mail/${id}`, value: { n: 1 } };
    const refusals = [
      await west(`PUT /v1/queue/mail/${id}`),
      await west(release, { id }),
      await west("DELETE /v1/queues/mail/jobs/ready"),
      await west("POST /v1/txn", { mutations: [{ op: "cancel", queue: "mail", jobId: "ready" }] }),
      await west(`${enqueue}?job_id=running&replace`, {}),
      await west("POST /v1/txn", { mutations: [{ op: "ack", queue: "mail", id }] }),
      await west("POST /v1/txn", { mutations: [edit] }),
      await west(`PATCH /v1/kv/${edit.key}`, edit.value, {
        "content-type": "application/merge-patch+json",
      }),
    ];
    for (const { body } of refusals) {
      deepEqual([body.code, body.home], ["not_home", "east"], body.detail);
    }
    await all.settled();
    deepEqual(await countsIn(east), oneInEachState);
    equal((await east("POST /v1/txn", { mutations: [edit] })).status, 200);
    await east(`${enqueue}?job_id=running&replace`, {});
    await all.settled();
    equal((await west("GET /v1/queues/mail/jobs/running")).body.rerun, true);
    equal((await west(`DELETE /v1/queue/mail/${id}`)).body.code, "not_home");
  }));

Deno.test("only its own cluster buries a job whose last attempt has expired", () =>
  withClusters(pair, async ({ all, east, west }) => {
    await all.link("east", "west");
    await east(`${enqueue}?attempts=1`, 1);
    await east("POST /v1/queue/mail/take?for=1ms");
    await all.settled();
    deepEqual(await countsIn(west), { remote: 1 });
    deepEqual(await countsIn(east), { dead: 1 });
    await all.settled();
    deepEqual(await countsIn(west), { remote: 1 });
  }));

Deno.test("the survivor adopts the jobs of a lost cluster in their states", () =>
  withClusters(pair, async ({ all, east, west }) => {
    equal((await west(adopt)).body.reason, "not_linked");
    await all.link("east", "west");
    await fillStates(east);
    await all.settled();
    equal((await west(adopt)).body.reason, "still_linked");
    equal((await east(adopt)).body.parameter, "from");
    equal((await west(`${adopt}&after=x`)).body.parameter, "after");
    match((await west(`${adopt}s`)).warning, /^remote_jobs: .* east /);
    equal((await west(take)).status, 204);

    await all.site("east").stop();
    await all.until("down", async () => (await all.site("west").view("east"))?.state === "down");
    const { body: first } = await west(`${adopt}&limit=3`);
    deepEqual([first.adopted, first.more], [3, true]);
    const { body: second } = await west(`${adopt}&after=${first.after}`);
    deepEqual(second, { adopted: 1, more: false, after: null });
    deepEqual(await countsIn(west), oneInEachState);
    equal((await west(take)).body.jobId, "ready");

    await all.site("east").start();
    await all.settled();
    deepEqual(await countsIn(east), { remote: 4 });
  }));

Deno.test("a job keeps its cluster through a relay, and after its link is removed", () =>
  withClusters({ ...pair, north: {} }, async ({ all, east, west, north }) => {
    await all.link("east", "west");
    await all.link("west", "north");
    await east(enqueue, 1);
    await all.settled();
    match((await north(take)).warning, / east /);
    equal((await north(adopt)).body.reason, "still_linked");
    await all.site("west").links.order("east", "remove", all.site("west").soon);
    equal((await west(take)).status, 204);
    equal((await west(adopt)).body.adopted, 1);
    await all.settled();
    match((await north(take)).warning, / west /);
    equal((await north("POST /v1/queues/mail/adopt?from=west&force=true")).body.adopted, 1);
  }));

Deno.test("a home runs all jobs, and gives back those that it has not moved", () =>
  withClusters(pair, async ({ all, east, west }) => {
    const policy = "/v1/admin/conflicts?prefix=mail/";
    await all.link("east", "west");
    for (const value of [1, 2]) await east(enqueue, value);
    await east(`PUT ${policy}`, { policy: "home", home: "west" });
    await all.until("west is the home", async () => (await west(take)).body?.value === 1);
    await all.settled();
    equal((await east(take)).body.code, "not_home");
    equal((await west(adopt)).body.reason, "has_home");
    await west(`DELETE ${policy}`);
    equal((await west(take)).status, 204);
    await all.until("east has its job", async () => (await east(take)).body?.value === 2);
  }));

Deno.test("a cluster that was rolled back runs the jobs that it gets back", () =>
  withClusters(pair, async ({ all, east, west }) => {
    const site = all.site("east");
    await all.link("east", "west");
    const rollBack = await site.copyFolders();
    await east(enqueue, 1);
    await all.settled();
    await rollBack();
    await site.start();
    await all.until("found", async () => (await site.view("west"))?.reason === "peer_rolled_back");
    await site.links.order("west", "resume", site.soon);
    await all.settled();
    equal((await west(take)).status, 204);
    equal((await east(take)).body.value, 1);
  }));

Deno.test("clusters that enqueue the same ID concurrently each run their own job", () =>
  withClusters(pair, async ({ all, east, west }) => {
    await east(`${enqueue}?job_id=a`, "east");
    await west(`${enqueue}?job_id=a`, "west");
    await all.link("east", "west");
    for (const [name, send] of Object.entries({ east, west })) {
      await all.settled();
      const { id, value } = (await send(take)).body;
      equal(value, name);
      equal((await send(`DELETE /v1/queue/mail/${id}`)).body.deleted, true);
    }
    await all.settled();
    deepEqual([await countsIn(east), await countsIn(west)], [{}, {}]);
  }));

Deno.test("takes do not read a remote backlog again, and notice its adoption", () =>
  withClusters(pair, async ({ all, west }) => {
    const { database } = all.site("west");
    const due = database.versionNow;
    const keys = Array.from(
      { length: 600 },
      (_, at) => `mail/${itemName({ due: due + at, serial: "00000000", tryCount: 0 })}`,
    );
    await all.site("east").putAll(keys, "remote");
    await all.link("east", "west");
    await all.settled();
    await all.clock.sleep(1_000);
    for (const value of [1, 2, 3]) await west(enqueue, value);
    ok((await west("GET /v1/queue/mail")).body.oldestAgeMs < 1_000);
    equal((await west(take)).body.value, 1);

    let readCount = 0;
    const scan = database.scan.bind(database);
    database.scan = async (range, options) => {
      const page = await scan(range, options);
      readCount += page.entries.length;
      return page;
    };
    for (const value of [2, 3]) equal((await west(take)).body.value, value);
    ok(readCount > 0 && readCount < 50, `${readCount} entries were read`);
    await west(enqueue, 4);
    await west(`${adopt}&force=true&limit=1`);
    for (const value of ["remote", 4]) equal((await west(take)).body.value, value);
  }));

Deno.test("an edit of a remote job fails alone in its batch", () =>
  withClusters(pair, async ({ all, east, west }) => {
    await all.link("east", "west");
    const { id } = (await east(enqueue, {})).body;
    await all.settled();
    const edit = { op: "merge", key: `mail/${id}`, value: { n: 1 } };
    const operations = [edit, { op: "add", key: "n", value: 1 }];
    const run = async (headers?: Record<string, string>): Promise<unknown> => {
      const { body } = await west("POST /v1/batch", { operations }, headers);
      const [edited, added] = body.results;
      return [edited.code, added.value];
    };
    const once = { "idempotency-key": "a" };
    deepEqual(await run(), ["not_home", 1]);
    deepEqual(await run(once), ["not_home", 2]);
    deepEqual(await countsIn(west), { remote: 1 });
    await west(`${adopt}&force=true`);
    deepEqual(await run(once), [undefined, 2]);
  }));

Deno.test("a job that ran while its link was removed does not return with a new link", () =>
  withClusters(pair, async ({ all, east, west }) => {
    await east(enqueue, "before the link");
    await all.link("east", "west");
    for (const value of ["linked", "running", "waiting"]) await east(enqueue, value);
    await all.settled();
    await all.site("east").links.order("west", "remove", all.site("east").soon);
    await all.until("removed", async () => await all.site("west").view("east") === undefined);
    for (const value of ["before the link", "linked"]) {
      const { body } = await east(take);
      equal(body.value, value);
      await east(`DELETE /v1/queue/mail/${body.id}`);
    }
    equal((await east(take)).body.value, "running");
    await all.clock.sleep(5_000);
    await all.link("west", "east");
    await all.settled();
    deepEqual(
      [await countsIn(east), await countsIn(west)],
      [{ ready: 1, leased: 1 }, { remote: 2 }],
    );
  }));

Deno.test("an adoption continues among the dead jobs", () =>
  withClusters(
    { east: {}, west: { nodeCount: 3, shardCount: 2, replicaCount: 1 } },
    async ({ all, east, west }) => {
      await all.link("east", "west");
      for (const value of [1, 2, 3]) {
        await east(enqueue, value);
        await east(release, { id: (await east(take)).body.id, dead: true });
      }
      await all.settled();
      deepEqual(await countsIn(west), { remote: 3 });
      const { after } = (await west(`${adopt}&force=true&limit=1`)).body;
      match(after, /^dead\//);
      equal((await west(`${adopt}&force=true&after=${after}`)).body.adopted, 2);
      deepEqual(await countsIn(west), { dead: 3 });
    },
  ));

Deno.test("a new home runs the jobs of a lost one, and adopts the rest after the link is removed", () =>
  withClusters(pair, async ({ all, east, west }) => {
    const policy = "PUT /v1/admin/conflicts?prefix=mail/";
    await all.link("east", "west");
    await east(policy, { policy: "home", home: "east" });
    await east(`${enqueue}?attempts=1&job_id=last`, 0);
    await east("POST /v1/queue/mail/take?for=1ms");
    for (const value of [1, 2]) await east(enqueue, value);
    await all.settled();
    for (
      const path of ["queue/mail", "queue/mail/dead?peek=1", "queues", "queues/mail/jobs/last"]
    ) {
      equal((await west(`GET /v1/${path}`)).status, 200, path);
    }
    await all.site("east").stop();
    equal((await west(policy, { policy: "home", home: "west", force: true })).status, 200);
    equal((await west(take)).body.value, 1);
    await all.site("west").links.order("east", "remove", all.site("west").soon);
    match((await west(take)).warning, /^remote_jobs/);
    equal((await west(adopt)).body.adopted, 2);
    equal((await west(take)).body.value, 2);
  }));

Deno.test("a link keeps results apart from jobs, and carries refusals and dates", () =>
  withClusters(pair, async ({ all, east, west }) => {
    const due = new Date(all.clock.wallMicros() / 1_000 + 100 * 86_400_000).toISOString();
    await east(`${enqueue}?due=${due}&job_id=dated`, {});
    await east(enqueue, {});
    const { id, jobId } = (await east(take)).body;
    await east(release, { id, refused: true, delay: "1h" });
    await east(`PUT /v1/kv/paid/${jobId}`, {});
    await all.link("east", "west");
    await all.settled();
    for (const [send, key] of [[east, `paid/${id}`], [west, `paid/${jobId}`]] as const) {
      const mutations = [{ op: "merge", key, value: { n: 1 }, upsert: true }];
      equal((await send("POST /v1/txn", { mutations })).status, 200);
    }
    await all.settled();
    const refusedIn = async (send: Send): Promise<unknown> =>
      (await send("GET /v1/queues")).body.queues.map((
        { name, refused }: Reply["body"],
      ) => [name, refused]);
    deepEqual(
      [await refusedIn(east), await refusedIn(west)],
      [
        [["mail", 1]],
        [[
          "mail",
          undefined,
        ]],
      ],
    );
    await west(`${adopt}&force`);
    deepEqual([await refusedIn(west), await countsIn(west)], [[["mail", 1]], { delayed: 2 }]);
  }));
