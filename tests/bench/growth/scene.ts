/**
 * What a feature prepares its data with, and checks it afterwards.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { Random } from "../../../storage/env/mod.ts";
import type { Json } from "../../conformance/caller.ts";
import { chunks, documentsOf, type Item, times } from "./data.ts";
import type { Interface } from "./interfaces.ts";
import type { Http } from "./http_calls.ts";
import type { Nodes } from "./nodes.ts";

interface SceneOptions {
  readonly http: Http;
  readonly nodes: Nodes;
  readonly random: Random;
  readonly prefix: string;
  readonly size: number;
  readonly chosen: Interface;
}

export class Scene {
  /** The first node, whose name is `main`. */
  readonly http: Http;
  readonly nodes: Nodes;
  readonly random: Random;
  /** Ends with a slash. The key `prefix + id` is `[prefix, id]` in Deno KV. */
  readonly prefix: string;
  readonly size: number;
  /** The requests that `memory()` must receive in its own process. */
  readonly posts: [path: string, body: object][] = [];
  readonly #chosen: Interface;

  constructor({ http, nodes, random, prefix, size, chosen }: SceneOptions) {
    this.http = http;
    this.nodes = nodes;
    this.random = random;
    this.prefix = prefix;
    this.size = size;
    this.#chosen = chosen;
  }

  documents(count: number = this.size): Item[] {
    return documentsOf(this.random, count);
  }

  /** Runs operations in order. */
  async batch(operations: readonly object[], batchSize?: number): Promise<Json[]> {
    if (this.#chosen !== "memory") return await this.http.batch(operations, batchSize);
    for (const part of chunks(operations, 1_000)) {
      this.posts.push(["/v1/batch", { operations: part }]);
    }
    return [];
  }

  /** Commits mutations, 1,000 at a time. */
  async commit(all: readonly object[]): Promise<void> {
    for (const mutations of chunks(all, 1_000)) {
      if (this.#chosen === "memory") this.posts.push(["/v1/txn", { mutations }]);
      else await this.http.call("POST /v1/txn", { mutations });
    }
  }

  /** Stores items under the prefix. */
  async store<Items extends readonly Item<unknown>[]>(
    items: Items,
    { batchSize, ...fields }: { batchSize?: number; lease?: string; ttl?: string } = {},
  ): Promise<Items> {
    await this.batch(
      items.map(([id, value]) => ({ op: "set", ...this.#placeOf(id), value, ...fields })),
      batchSize,
    );
    return items;
  }

  /** Gives the key `hot` the values from 0 to `size - 1`, and returns their versions. */
  async storeVersions(): Promise<string[]> {
    const writes = times(this.size, (value) => ({ op: "set", key: `${this.prefix}hot`, value }));
    return (await this.batch(writes)).map(({ versionstamp }) => versionstamp);
  }

  /** Returns a version before all later writes. */
  async now(): Promise<string> {
    return (await this.http.call("PUT /v1/kv/now", 0)).versionstamp;
  }

  async index(fields: string, { unique = false } = {}): Promise<void> {
    await this.http.job(`PUT /v1/admin/indexes?prefix=${this.prefix}&fields=${fields}`, { unique });
  }

  /** Writes a file, and returns its name for a command line. */
  file(name: string, text: string): string {
    Deno.writeTextFileSync(`${this.nodes.folder}/${name}`, text);
    return `FOLDER/${name}`;
  }

  /** Returns a check of the number of keys under the prefix that match a query. */
  counts(expected: number, query = ""): () => Promise<void> {
    const prefix = this.#chosen === "kv" ? `%02${this.prefix}` : this.prefix;
    return async () => {
      const { count } = await this.http.call(`GET /v1/kv?prefix=${prefix}&count_only${query}`);
      equal(count, expected);
    };
  }

  #placeOf(id: string): object {
    if (this.#chosen !== "kv") return { key: this.prefix + id };
    const keyBase64 = Buffer.from(`\x02${this.prefix}\0\x02${id}\0`).toString("base64");
    return { keyBase64, contentType: "application/x-deno-v8" };
  }
}
