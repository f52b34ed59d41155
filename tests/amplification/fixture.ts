/**
 * Creates the data that a case needs, and restores what earlier cases have removed.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { Json } from "../conformance/caller.ts";
import type { Case, Known } from "./case.ts";
import type { Dataset } from "./datasets.ts";
import type { Subject } from "./subject.ts";

/** The fixture's own requests stay well within every limit. */
const stepSizeBytesMax = 4_000_000;
const stepCountMax = 500;
const leasedBytesMax = 40_000_000;
/** Of the first key of a dataset. */
const versionCount = 12;

/** The data of one node. */
export class Fixture {
  readonly #subject: Subject;
  readonly #known = new Map<Dataset, Partial<Known>>();
  /** The datasets that a case may have changed. */
  readonly #changed = new Set<Dataset>();
  #lastNumber = 0n;

  constructor(subject: Subject) {
    this.#subject = subject;
  }

  /** Returns the identifiers that a case needs. */
  async prepare({ dataset, needs, route }: Case): Promise<Known> {
    const known = { ...this.#known.get(dataset) ?? await this.#create(dataset) };
    if (this.#changed.delete(dataset)) await this.#restore(dataset);
    if (route.traits.retry !== "always") this.#changed.add(dataset);
    if (needs.has("lease") || needs.has("leader")) {
      known.lease = await this.#lease(
        dataset,
        /(get|revoke)Lease|Lease(Revoke|TimeToLive)/.test(route.operation),
      );
    }
    if (needs.has("queue") || needs.has("deliveries")) {
      Object.assign(known, await this.#queue(dataset));
    }
    if (needs.has("leader")) known.leader = await this.#leader(known.lease?.etcdId);
    if (needs.has("latest")) {
      known.latest = (await this.#call("PUT /v1/kv/latest", "1")).versionstamp;
    }
    if (needs.has("partitioned")) {
      known.partitioned = "log/";
      await this.#call("PUT /v1/admin/partitions?prefix=log/", '{"by":"day"}');
    }
    if (needs.has("job")) known.job = (await this.#call("POST /v1/admin/analyze", "{}")).id;
    if (needs.has("token")) {
      const token = { name: crypto.randomUUID(), rights: [{ prefix: "db/", can: "read" }] };
      known.token = (await this.#call("POST /v1/admin/tokens", JSON.stringify(token))).id;
    }
    return known as Known;
  }

  /** Writes some keys of a dataset again in one commit, which gives its watches events. */
  async rewrite(dataset: Dataset): Promise<void> {
    const [step] = stepsOf(dataset, [...Array(dataset.keyCount).keys()]);
    await this.#call("POST /v1/txn", `{"mutations":[${step.map((at) => setOf(dataset, at))}]}`);
  }

  /** Waits for the jobs that a case has started. */
  async settle(): Promise<void> {
    await this.#until(
      "GET /v1/admin/jobs",
      ({ jobs }) => jobs.every(({ state }: Json) => state !== "running"),
    );
    await this.#until(
      "GET /v1/admin/indexes",
      ({ indexes }) => indexes.every(({ state }: Json) => state !== "building"),
    );
  }

  async #create(dataset: Dataset): Promise<Partial<Known>> {
    const { prefix, indexes } = dataset;
    for (const fields of indexes) {
      const body = JSON.stringify({ unique: fields === "u" });
      await this.#call(`PUT /v1/admin/indexes?prefix=${prefix}&fields=${fields}`, body);
    }
    await this.settle();
    const path = `PUT /v1/kv/${encodeURIComponent(dataset.keyAt(0))}`;
    const { versionstamp } = await this.#call(path, dataset.valueAt(0));
    const { header } = await this.#call("POST /v3/kv/put", `{"key":"${btoa("revision")}"}`);
    for (let left = versionCount; left > 0; left--) await this.#call(path, dataset.valueAt(0));
    await this.#restore(dataset);
    const known = { versionstamp, revision: BigInt(header.revision) };
    this.#known.set(dataset, known);
    return known;
  }

  async #restore(dataset: Dataset): Promise<void> {
    const missing = new Map(
      Array.from({ length: dataset.keyCount }, (_, at) => [dataset.keyAt(at), at]),
    );
    const list = `GET /v1/kv?prefix=${dataset.prefix}&where=n>=0&keys_only&limit=10000`;
    for (let next: string | undefined = list; next !== undefined;) {
      const { entries, cursor } = await this.#call(next);
      for (const { key } of entries) missing.delete(key);
      next = cursor ? `GET /v1/kv?cursor=${cursor}` : undefined;
    }
    await this.#batches(dataset, [...missing.values()], (at) => setOf(dataset, at));
  }

  async #lease(dataset: Dataset, hasKeys: boolean): Promise<Known["lease"]> {
    const etcdId = ++this.#lastNumber;
    const { id } = await this.#call("POST /v1/leases", `{"ttl":"1d","etcdId":"${etcdId}"}`);
    const count = Math.min(
      dataset.keyCount,
      Math.floor(leasedBytesMax / dataset.valueAt(0).length),
    );
    await this.#batches(
      dataset,
      [...Array(hasKeys ? count : 0).keys()],
      (at) => `${setOf(dataset, at).slice(0, -1)},"lease":"${id}"}`,
    );
    return { id, etcdId };
  }

  async #queue(dataset: Dataset): Promise<Pick<Known, "queue" | "deliveries" | "deadJob">> {
    const queue = `jobs/${dataset.name}${++this.#lastNumber}`;
    const count = Math.min(dataset.keyCount >> 2, 1_000) + 8;
    await this.#batches(
      dataset,
      [...Array(count).keys()],
      (at) =>
        `{"op":"enqueue","queue":"${queue}","jobId":"job${count - 1 - at}","value":${
          dataset.valueAt(at)
        }}`,
    );
    const deliveries: string[] = [];
    while (deliveries.length < count / 2) {
      const limit = Math.ceil(count / 2) - deliveries.length;
      const { items } = await this.#call(`POST /v1/queue/${queue}/take?for=1h&limit=${limit}`);
      deliveries.push(...items.map(({ id }: Json) => id));
    }
    await Promise.all(
      deliveries.splice(0, Math.min(count >> 2, 50)).map((id) =>
        this.#call(`POST /v1/queues/${queue}/release`, JSON.stringify({ id, dead: true }))
      ),
    );
    const { entries } = await this.#call(`GET /v1/kv?prefix=${queue}/dead/&keys_only&limit=1`);
    return { queue, deliveries, deadJob: entries[0].key.slice(queue.length + 1) };
  }

  async #leader(lease: bigint | undefined): Promise<object> {
    const name = `election${lease}`;
    const { leader } = await this.#call(
      "POST /v3/election/campaign",
      `{"name":"${btoa(name)}","lease":"${lease}"}`,
    );
    return {
      name: Buffer.from(name),
      key: Buffer.from(leader.key, "base64"),
      rev: BigInt(leader.rev),
      lease,
    };
  }

  async #batches(
    dataset: Dataset,
    positions: readonly number[],
    operationOf: (position: number) => string,
  ): Promise<void> {
    for (const step of stepsOf(dataset, positions)) {
      const body = `{"operations":[${step.map(operationOf)}]}`;
      const { results } = await this.#call("POST /v1/batch", body);
      const failure = results.find(({ status }: Json) => status >= 400);
      ok(failure === undefined, JSON.stringify(failure));
    }
  }

  async #until(request: string, isMet: (body: Json) => boolean): Promise<void> {
    while (!isMet(await this.#call(request))) await this.#subject.sleep(50);
  }

  /** Repeats a request while the node is still busy with an earlier case. */
  async #call(request: string, text?: string): Promise<Json> {
    const [method, target] = request.split(" ");
    for (let attempt = 1;; attempt++) {
      const response = await this.#subject.send({
        ...{ port: target.startsWith("/v3/") ? "gateway" : "api", method, target },
        headers: { "Ankylo-Timeout": "2m", ...text && { "Content-Type": "application/json" } },
        body: text === undefined ? undefined : new TextEncoder().encode(text),
      });
      const result = await response.text();
      if (response.ok) return JSON.parse(result);
      ok([429, 503].includes(response.status) && attempt < 100, `${request}: ${result}`);
      await this.#subject.sleep(200);
    }
  }
}

function setOf(dataset: Dataset, at: number): string {
  return `{"op":"set","key":${JSON.stringify(dataset.keyAt(at))},"value":${dataset.valueAt(at)}}`;
}

function stepsOf(dataset: Dataset, positions: readonly number[]): number[][] {
  const count = Math.min(stepCountMax, Math.ceil(stepSizeBytesMax / dataset.valueAt(0).length));
  return Array.from(
    { length: Math.ceil(positions.length / count) },
    (_, at) => positions.slice(at * count, (at + 1) * count),
  );
}
