/**
 * Sends one sequence to one setup, as a careful client would, and then removes what it has left behind.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { decodedBody, eventsUpTo } from "./decoding.ts";
import { rootToken, type Setup } from "./setups.ts";
import { type Fields, namespaceLength, partAt, type Reply, requestOf, type Step } from "./step.ts";

/** A step and its response. */
export interface Exchange {
  readonly step: Step;
  readonly reply: Reply;
}

type StepSource = (replies: ReadonlyMap<number, Reply>) => Iterable<Step>;

/** Runs beside every sequence. */
const watch: Step = {
  id: -1,
  operation: "watchKeys",
  method: "GET",
  path: "/v1/watch",
  query: { prefix: "«ns»", progress: "100ms" },
};

/** Ends every sequence. */
const finalData: Step = {
  id: -2,
  operation: "finalData",
  method: "GET",
  path: "/v1/kv",
  query: { prefix: "«ns»", exact: true },
  headers: { Accept: "application/x-ndjson" },
};

/** A refusal that lasts this long is the result of its request. */
const patienceMs = 60_000;

/** Runs a sequence, whose steps may depend on the replies so far. The watch and the final data come last. */
export function run(setup: Setup, stepsOf: StepSource): Promise<Exchange[]> {
  // Concurrent sequences would see each other's rules and leases.
  const running = setup.lastRun.then(() => runAlone(setup, stepsOf));
  setup.lastRun = running;
  return running;
}

async function runAlone(setup: Setup, stepsOf: StepSource): Promise<Exchange[]> {
  const client = new Client(setup);
  // Above every versionstamp, until the last step is done.
  const end = { version: "z" };
  const resumed = { ...watch, headers: { "Last-Event-ID": await client.version() } };
  const events = client.follow(resumed, await client.fetch(watch), end)
    .catch((error) => [{ event: String(error) }]);
  const exchanges: Exchange[] = [];
  for (const step of stepsOf(client.replies)) {
    exchanges.push({ step, reply: await client.send(step) });
  }
  end.version = await client.version();
  exchanges.push({ step: watch, reply: { status: 200, headers: {}, body: await events } });
  exchanges.push({ step: finalData, reply: await client.send(finalData) });
  await client.cleanUp(exchanges);
  return exchanges;
}

class Client {
  readonly namespace: string;
  readonly replies: Map<number, Reply> = new Map();
  readonly #setup: Setup;
  #session: string = "0".repeat(20);

  constructor(setup: Setup) {
    this.#setup = setup;
    this.namespace = `app/run${String(++setup.runCount).padStart(namespaceLength - 8, "0")}/`;
  }

  /** Sends a step, and repeats it while it is refused without being applied. */
  async fetch(step: Step): Promise<Response> {
    const { url, client, token } = this.#setup.endpoint;
    const { target, ...request } = requestOf(step, this);
    if (token !== undefined) {
      const isAdmin = /^\/v1\/(admin|events)/.test(target);
      request.headers.set("Authorization", `Bearer ${isAdmin ? rootToken : token}`);
    }
    // Without a session, the result of a stale read depends on timing.
    if (step.query?.consistency !== undefined) request.headers.set("Ankylo-Session", this.#session);
    for (const endMs = performance.now() + patienceMs;; await sleep(250)) {
      const response = await fetch(url + target, { ...request, client, redirect: "manual" });
      const session = response.headers.get("Ankylo-Session") ?? "";
      if (response.ok && session > this.#session) this.#session = session;
      // The client's own requests are safe to repeat even if they were applied.
      const mayRepeat = [429, 503].includes(response.status) ||
        response.status === 504 && step.id <= 0;
      if (!mayRepeat || performance.now() > endMs) return response;
      const copy = new Response(await response.bytes(), response);
      if ((await copy.clone().text()).includes("retry_scope_changed")) return copy;
    }
  }

  /** Returns the reply to a step: of a watch, the events so far, and of an administrative job, its end. */
  async send(step: Step): Promise<Reply> {
    let reply: Reply;
    try {
      const response = await this.fetch(step);
      const headers = Object.fromEntries(response.headers);
      const body = headers["content-type"]?.startsWith("text/event-stream")
        ? await this.follow(step, response, { version: await this.version() })
        : decodedBody(await response.bytes(), headers["content-type"]);
      reply = { status: response.status, headers, body };
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      // `fetch` refuses a URL above 64 KiB, and quotes it.
      const body = `${error.message} ${error.cause}`.replaceAll(this.#setup.endpoint.url, "");
      reply = { status: 0, headers: {}, body };
    }
    while (reply.status === 202 && partAt(reply, "body.state") === "running") {
      await sleep(20);
      reply = { ...reply, body: await this.#call("GET", reply.headers.location) };
    }
    this.replies.set(step.id, reply);
    return reply;
  }

  /** Returns the events of a watch up to a version. A node that lags ends the stream, which is then resumed. */
  async follow(step: Step, response: Response, end: { version: string }): Promise<Fields[]> {
    const { events, lastId, mayResume } = await eventsUpTo(response, end);
    if (!mayResume) return events;
    const next = {
      ...step,
      headers: { ...step.headers, ...lastId && { "Last-Event-ID": lastId } },
    };
    return events.concat(await this.follow(next, await this.fetch(next), end));
  }

  /** Returns a version after all commits so far. */
  async version(): Promise<string> {
    return String((await this.#call("PUT", "/v1/kv/app/clock")).versionstamp);
  }

  /** Removes rules and leases, which the next sequence would see, and the keys. */
  async cleanUp(exchanges: readonly Exchange[]): Promise<void> {
    for (const { step, reply } of exchanges) {
      if (reply.status >= 400 && reply.status < 500) continue;
      if (step.method === "PUT" && step.path.startsWith("/v1/admin/")) {
        await this.send({ ...step, id: 0, method: "DELETE", headers: {}, body: undefined });
      }
    }
    const { leases } = await this.#call("GET", "/v1/leases");
    for (const { id } of leases as Fields[]) {
      await this.send({ id: 0, operation: "", method: "DELETE", path: `/v1/leases/${id}` });
    }
    while ((await this.#call("DELETE", "/v1/kv", { prefix: "«ns»", limit: 5_000 })).more);
  }

  async #call(method: string, path: string, query?: Fields): Promise<Fields> {
    const headers = path.startsWith("/v1/kv") ? { "Idempotency-Key": crypto.randomUUID() } : {};
    const { status, body } = await this.send({
      id: 0,
      operation: "",
      method,
      path,
      query,
      headers,
    });
    const { name, log } = this.#setup;
    equal(status, 200, `${name}: ${method} ${path}: ${JSON.stringify(body)}\n${log}`);
    return body as Fields;
  }
}
