/**
 * The HTTP interface of the growth benchmark. A request is written as `METHOD PATH`.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Json } from "../../conformance/caller.ts";
import { Api } from "../../datasets/api.ts";
import { chunks, inTurn } from "./data.ts";

export class Http {
  readonly url: string;
  readonly #api: Api;

  constructor(url: string, token?: string) {
    this.url = url;
    this.#api = new Api({ url, token, timeout: "2m" });
  }

  /** Returns the body, parsed if it is JSON. @throws if the request fails. */
  async call(request: string, json?: unknown, headers: Record<string, string> = {}): Promise<Json> {
    const [method, path] = request.split(" ");
    const { status, body, headers: received } = await this.#api.send(method, path, {
      headers: json === undefined ? headers : { "content-type": "application/json", ...headers },
      body: JSON.stringify(json),
    });
    ok(status < 300, `${request}: ${status} ${body.slice(0, 300)}`);
    return received.get("content-type")?.startsWith("application/json") ? JSON.parse(body) : body;
  }

  /** Runs operations in order, in batches. @throws if one fails. */
  async batch(operations: readonly object[], batchSize = 1_000): Promise<Json[]> {
    const results = await inTurn(chunks(operations, batchSize), async (operations) => {
      const { results } = await this.call("POST /v1/batch", { operations });
      equal(results.find(({ status }: Json) => status >= 300), undefined);
      return results;
    });
    return results.flat();
  }

  /** Follows the cursors of a request that has a query, and yields the items of one field. */
  async *pages(request: string, field = "entries"): AsyncGenerator<Json> {
    for (let next = request;;) {
      const page = await this.call(next);
      yield* page[field];
      if (page.cursor === null) return;
      next = `${request}&cursor=${encodeURIComponent(page.cursor)}`;
    }
  }

  /** Repeats a request while it has `more`, and returns the total of one field. */
  async repeat(request: string, field: string): Promise<number> {
    for (let total = 0;;) {
      const body = await this.call(request);
      total += body[field];
      if (!body.more) return total;
    }
  }

  /** Starts an administrative job, and returns its result. */
  async job(request: string, json?: unknown): Promise<Json> {
    let job = await this.call(request, json);
    for (; job.state === "running"; job = await this.call(`GET /v1/admin/jobs/${job.id}`)) {
      await delay(50);
    }
    ok(["done", "ready"].includes(job.state), JSON.stringify(job));
    return job.result;
  }

  /** Starts a watch, and returns its changes. */
  async watch(request: string): Promise<AsyncGenerator<Json>> {
    const { status, body } = await fetch(this.url + request.split(" ")[1]);
    ok(status === 200 && body, `${request}: ${status}`);
    return changesOf(body);
  }
}

async function* changesOf(body: ReadableStream<Uint8Array<ArrayBuffer>>): AsyncGenerator<Json> {
  let [rest, type] = ["", ""];
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    const lines = text.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("event: ")) type = line.slice(7);
      if (line.startsWith("data: ") && type !== "progress") {
        yield { type, ...JSON.parse(line.slice(6)) };
      }
    }
  }
}
