/**
 * Sends each request to a real etcd and to Ankylo, and asserts that they respond alike.
 *
 * Callers use etcd's revisions. Ankylo's are renamed to those of the same writes.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { Json } from "../../../conformance/caller.ts";
import type { Gateway, Responses } from "./gateway_client.ts";
import { futureRevision, type History } from "./random_requests.ts";

interface OpenWatch {
  readonly request: Json;
  readonly isCompacted: boolean;
  /** Of etcd and of Ankylo. */
  readonly streams: readonly Responses[];
}

/** The revision of the first write to a new etcd. */
const firstRevision = 2;

export class ServerPair implements History {
  readonly first = firstRevision;
  current = firstRevision - 1;
  compacted = 0;
  readonly #etcd: Gateway;
  readonly #ankylo: Gateway;
  /** Ankylo's revision of each write, indexed by etcd's. */
  readonly #revisions: number[] = Array(firstRevision).fill(0);
  readonly #streams = new AsyncDisposableStack();
  readonly #watches: OpenWatch[] = [];

  /** Both servers must be new, and the first call must be a put. */
  constructor(etcd: Gateway, ankylo: Gateway) {
    this.#etcd = etcd;
    this.#ankylo = ankylo;
  }

  /** Returns the common response or error. */
  async call(path: string, request: Json): Promise<Json> {
    const responses = await Promise.all([
      this.#etcd.call(path, request),
      this.#ankylo.call(path, this.#forAnkylo(request)),
    ]);
    const [expected, actual] = responses.map((response) => response.result ?? response);
    if (Number(expected.header?.revision) > this.current) {
      const revision = Number(actual.header?.revision);
      ok(revision > this.#revisions[this.current], JSON.stringify({ path, request, actual }));
      this.#revisions[++this.current] = revision;
    }
    if (path === "kv/compaction" && expected.header) this.compacted = request.revision;
    // The other lease methods do not read at a revision.
    const hasRevision = path.startsWith("kv/") || path === "lease/revoke";
    return this.#compare({ path, request }, expected, actual, hasRevision);
  }

  /** Opens a watch, and returns the response to its creation. */
  async watch(request: Json): Promise<Json> {
    const streams = [
      this.#streams.use(await this.#etcd.stream("watch", { create_request: request })),
      this.#streams.use(
        await this.#ankylo.stream("watch", { create_request: this.#forAnkylo(request) }),
      ),
    ];
    const created = this.#compare(request, await streams[0].next(), await streams[1].next());
    const isCompacted = request.start_revision < this.compacted;
    if (!created.canceled) this.#watches.push({ request, streams, isCompacted });
    return created;
  }

  /** Ends all watches. Returns the `events` or the cancellation of each. */
  async finishWatches(): Promise<Json[]> {
    const results = [];
    for (const watch of this.#watches.splice(0)) {
      const { request, isCompacted, streams: [etcd, ankylo] } = watch;
      results.push(
        isCompacted
          ? this.#compare(request, await etcd.next(), await ankylo.next(), false)
          : await this.#compareEvents(watch),
      );
      for (const stream of watch.streams) await stream[Symbol.asyncDispose]();
    }
    return results;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#streams.disposeAsync();
  }

  /** Causes a last event that passes the watch's filter, and compares everything up to it. */
  async #compareEvents({ request, streams }: OpenWatch): Promise<Json> {
    const { key, filters } = request;
    await this.call("kv/put", { key, value: "last" });
    if (filters.includes("NOPUT")) await this.call("kv/deleterange", { key });
    const expected = await readEvents(streams[0], this.current);
    const actual = await readEvents(streams[1], this.#revisions[this.current]);
    return this.#compare(request, { events: expected }, { events: actual });
  }

  #forAnkylo(request: Json): Json {
    return mapFields(
      request,
      (name, value) =>
        !name.endsWith("revision") || value === futureRevision
          ? value
          : this.#revisions[value] ?? this.#revisions[this.current] + 1,
    );
  }

  #compare(request: Json, expected: Json, actual: Json, hasRevision = true): Json {
    const renamed = mapFields(actual, (name, value) => {
      if (!name.endsWith("revision")) return value;
      // A header may name any time between two writes.
      const index = name === "revision"
        ? this.#revisions.findLastIndex((revision) => revision <= Number(value))
        : this.#revisions.indexOf(Number(value));
      return index < 0 ? `unknown: ${value}` : String(index);
    });
    const [want, got] = [expected, renamed].map((response) => comparable(response, hasRevision));
    try {
      deepEqual(got, want);
    } catch (cause) {
      throw new Error(`Ankylo differs from etcd for ${JSON.stringify(request)}`, { cause });
    }
    return want;
  }
}

/** Reads events through a revision, and sorts those of each revision by key. */
async function readEvents(stream: Responses, lastRevision: number): Promise<Json[]> {
  const all = [];
  for (let through = 0; through < lastRevision;) {
    const response = await stream.next();
    ok(response?.events, `Expected events: ${JSON.stringify(response)}`);
    const revisions: number[] = response.events.map(({ kv }: Json) => Number(kv.mod_revision));
    ok(revisions[0] > through, "A revision is repeated or split across responses");
    deepEqual(revisions, revisions.toSorted((a, b) => a - b));
    through = Math.max(...revisions);
    all.push(...response.events);
  }
  return all.sort(({ kv: a }, { kv: b }) =>
    a.mod_revision - b.mod_revision || (a.key < b.key ? -1 : 1)
  );
}

/** Removes what may differ: server IDs, the order of sets, and the time that a lease has left. */
function comparable(response: Json, hasRevision: boolean): Json {
  const result = mapFields(response, (name, value) => {
    if (name === "header") return hasRevision ? { revision: value.revision } : {};
    // Within a transaction, etcd's other headers are empty or name intermediate states.
    if (/^response_(?!put)/.test(name)) return { ...value, header: {} };
    if (name === "leases") return value.map(({ ID }: Json) => ID).sort();
    return name === "keys" ? value.toSorted() : value;
  });
  if (result.grantedTTL) result.TTL = result.TTL > 0 && result.TTL <= Number(result.grantedTTL);
  return result;
}

function mapFields(message: Json, map: (name: string, value: Json) => Json): Json {
  return JSON.parse(JSON.stringify(message), map);
}
