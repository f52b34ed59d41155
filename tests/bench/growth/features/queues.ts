/**
 * Queues. The queue of a run is named after its prefix.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Json } from "../../../conformance/caller.ts";
import { columnOf, type Document, each, sum, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";
import type { Http } from "../http_calls.ts";
import type { Scene } from "../scene.ts";

function nameOf({ prefix }: Scene): string {
  return prefix.slice(0, -1);
}

/** Enqueues documents under their IDs, and returns these. */
async function enqueue(scene: Scene, options: object = {}, count = scene.size): Promise<string[]> {
  const jobs = scene.documents(count)
    .map(([jobId, value]) => ({ op: "enqueue", queue: nameOf(scene), jobId, value, ...options }));
  await scene.commit(jobs);
  return jobs.map(({ jobId }) => jobId);
}

/** Takes jobs until none is ready. */
async function takeAll(http: Http, name: string, duration = "10m"): Promise<Json[]> {
  for (const all = [];;) {
    const { items } = await http.call(`POST /v1/queue/${name}/take?limit=1000&for=${duration}`);
    if (items === undefined) return all;
    all.push(...items);
  }
}

/** Leaves every job with an expired last attempt. */
async function abandon(scene: Scene): Promise<void> {
  await enqueue(scene, { attempts: 1 });
  const jobs = await takeAll(scene.http, nameOf(scene), `${300 + scene.size / 2}ms`);
  equal(jobs.length, scene.size);
  await delay(Math.max(0, Date.parse(jobs.at(-1).until) - Date.now()) + 10);
}

function has(scene: Scene, expected: Record<string, number>): () => Promise<void> {
  return async () => {
    const stats = await scene.http.call(`GET /v1/queue/${nameOf(scene)}?fresh`);
    for (const [state, count] of Object.entries(expected)) equal(stats[state], count, state);
  };
}

export const queueFeatures: readonly Feature[] = [
  feature({
    name: "Enqueue, then work off the backlog (jobs)",
    size: 100,
    sizes: { typescript: 400, memory: 400, python: 50 },
    prepare(scene) {
      const values = scene.documents().map(([, value]) => value);
      return { input: { name: nameOf(scene), values }, expected: sum(values.map(({ n }) => n)) };
    },
    async http(http, { name, values }) {
      await each(values, (value) => http.call(`POST /v1/queue/${name}`, value));
      return sum(
        await each(values, async () => {
          const { id, value } = await http.call(`POST /v1/queue/${name}/take?wait=1m`);
          await http.call(`DELETE /v1/queue/${name}/${id}`);
          return value.n;
        }),
      );
    },
    async typescript(db, { name, size, values }) {
      const [queue, seen, done] = [
        db.queue<Document>(name),
        [] as number[],
        Promise.withResolvers(),
      ];
      await Promise.all(values.map((value) => queue.add(value)));
      const worker = queue.work(({ value }) => {
        if (seen.push(value.n) === size) done.resolve(undefined);
      }, { concurrency: 16 });
      await done.promise;
      await worker.stop();
      return sum(seen);
    },
    memory: true,
    python: `
      import queue
      for value in values:
          db.enqueue(name, value)
      seen = queue.Queue()
      with db.work(name, lambda job: seen.put(job.value["n"]), concurrency=16):
          return sum(seen.get() for _ in values)`,
  }),
  feature({
    name: "Take, extend, release and acknowledge (jobs)",
    size: 60,
    sizes: { cli: 24 },
    async prepare(scene) {
      const ids = await enqueue(scene);
      return {
        input: { name: nameOf(scene), ids },
        verify: has(scene, { delayed: scene.size / 2, leased: 0 }),
      };
    },
    http: (http, { name, ids }) =>
      each(ids, async (_, at) => {
        const taken = await http.call(`POST /v1/queue/${name}/take?wait=1m`);
        const { id } = await http.call(`PUT /v1/queue/${name}/${taken.id}`);
        if (at % 2) await http.call(`POST /v1/queues/${name}/release`, { id, delay: "1h" });
        else await http.call(`DELETE /v1/queue/${name}/${id}`);
      }),
    async typescript(db, { name, size }) {
      const queue = db.queue(name);
      await each(await queue.take({ limit: size, lease: "10m" }), async (job, at) => {
        const id = await queue.extend(job);
        await (at % 2 ? queue.release(id, { delay: "1h" }) : queue.ack(id));
      });
    },
    async cli(ankylo, { name, size }) {
      const ids = columnOf(await ankylo(`queue take ${name} --limit ${size} --lease 10m`), "id");
      const lines = ids.map((id, at) =>
        at % 2 ? `queue release ${name} ${id} --delay 1h` : `queue ack ${name} ${id}`
      );
      await ankylo(`shell`, lines.join("\n"));
    },
  }),
  feature({
    name: "Replace, find and cancel by ID (jobs)",
    size: 60,
    sizes: { memory: 300, python: 25, cli: 8 },
    async prepare(scene) {
      const ids = await enqueue(scene, { delay: "1h" });
      return {
        input: { name: nameOf(scene), ids },
        expected: times(scene.size, () => "ready"),
        verify: has(scene, { ready: 0, delayed: 0 }),
      };
    },
    http: (http, { name, ids }) =>
      each(ids, async (id) => {
        await http.call(`POST /v1/queue/${name}?job_id=${id}&replace`, 1);
        const { state } = await http.call(`GET /v1/queues/${name}/jobs/${id}`);
        await http.call(`DELETE /v1/queues/${name}/jobs/${id}`);
        return state;
      }),
    typescript: (db, { name, ids }) =>
      each(ids, async (jobId) => {
        const queue = db.queue(name);
        await queue.addJob(1, { jobId, replace: true });
        equal((await queue.job(jobId))?.value, 1);
        return await queue.cancel(jobId);
      }),
    memory: true,
    python: `
      for id in ids:
          db.enqueue(name, 1, job_id=id, replace=True)
          assert db.job(name, id).value == 1
      return [db.cancel(name, id) for id in ids]`,
    async cli(ankylo, { name, ids }) {
      const lines = ids.flatMap((id) => [
        `queue add ${name} 1 --job-id ${id} --replace`,
        `queue inspect ${name} ${id}`,
        `queue cancel ${name} ${id}`,
      ]);
      return (await ankylo(`shell`, lines.join("\n"))).match(/(?<=│ state +│ )\w+/g);
    },
  }),
  feature({
    name: "Replace one job (replacements)",
    size: 150,
    prepare: (scene) => ({ input: { name: nameOf(scene) }, verify: has(scene, { delayed: 1 }) }),
    http: (http, { name, size }) =>
      http.batch(
        times(
          size,
          (value) => ({
            op: "enqueue",
            queue: name,
            jobId: "hot",
            replace: true,
            delay: "1h",
            value,
          }),
        ),
      ),
  }),
  feature({
    name: "Take behind expired last attempts (jobs)",
    size: 500,
    async prepare(scene) {
      await abandon(scene);
      await scene.batch([{ op: "enqueue", queue: nameOf(scene), value: "alive" }]);
      return {
        input: { name: nameOf(scene) },
        expected: "alive",
        verify: has(scene, { dead: scene.size }),
      };
    },
    http: async (http, { name }) => (await http.call(`POST /v1/queue/${name}/take?wait=1m`)).value,
  }),
  feature({
    name: "Redrive and purge (dead jobs)",
    size: 300,
    async prepare(scene) {
      const name = nameOf(scene);
      await enqueue(scene);
      await each(
        await takeAll(scene.http, name),
        ({ id }) => scene.http.call(`POST /v1/queues/${name}/release`, { id, dead: true }),
      );
      return {
        input: { name },
        expected: [scene.size, scene.size],
        verify: has(scene, { dead: 0, ready: 0 }),
      };
    },
    http: async (http, { name }) => [
      await http.repeat(`POST /v1/queues/${name}/redrive`, "redriven"),
      await http.repeat(`POST /v1/queues/${name}/purge?state=waiting`, "purged"),
    ],
    async typescript(db, { name }) {
      const queue = db.queue(name);
      return [await queue.redrive(), await queue.purge({ state: "waiting" })];
    },
    cli: async (ankylo, { name }) => [
      JSON.parse(await ankylo(`queue redrive ${name} -o json`)).redriven,
      JSON.parse(await ankylo(`queue purge ${name} --state waiting --yes -o json`)).purged,
    ],
  }),
  feature({
    name: "Statistics and first jobs (jobs)",
    size: 3_000,
    shares: "data",
    async prepare(scene) {
      await enqueue(scene);
      return {
        input: { name: nameOf(scene), limit: scene.size / 30 },
        expected: [scene.size, scene.size / 30],
      };
    },
    async http(http, { name, limit }) {
      const { ready, items } = await http.call(`GET /v1/queue/${name}?fresh&peek=${limit}`);
      return [ready, items.length];
    },
    async typescript(db, { name, limit }) {
      const queue = db.queue(name);
      return [(await queue.stats({ fresh: true })).ready, (await queue.peek({ limit })).length];
    },
    python: `return [db.queue_stats(name).ready, limit]`,
    cli: async (ankylo, { name, limit }) => [
      JSON.parse(await ankylo(`queue stats ${name} -o json`)).ready,
      columnOf(await ankylo(`queue list ${name} --limit ${limit}`), "id").length,
    ],
  }),
  feature({
    name: "Many queues (queues)",
    size: 200,
    shares: "data",
    async prepare(scene) {
      await scene.batch(
        scene.documents().map(([id, value]) => ({
          op: "enqueue",
          queue: scene.prefix + id,
          value,
        })),
      );
      return { expected: scene.size };
    },
    async http(http, { prefix }) {
      for (let [count, after] = [0, ""];;) {
        const { queues, more } = await http.call(`GET /v1/queues?prefix=${prefix}${after}`);
        [count, after] = [count + queues.length, `&after=${queues.at(-1).name}`];
        if (!more) return count;
      }
    },
    cli: async (ankylo, { prefix }) =>
      columnOf(await ankylo(`queue stats --prefix ${prefix}`), "name").length,
  }),
];
