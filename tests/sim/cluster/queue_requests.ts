/**
 * The HTTP requests of the simulated queue clients. They go to any node, over connections that break.
 *
 * @module
 */
import { parseTime, parseVersionstamp } from "../../../server/formats/times.ts";
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { type Broken, HttpConnections, type HttpDoor, type HttpRequest } from "./http_door.ts";

/** A response that tells the outcome of a request. */
export interface Reply<Body> {
  /** Undefined unless the status is 200. */
  readonly body: Body | undefined;
  /** The code of an error. */
  readonly code?: string;
  readonly failedAcks?: readonly number[];
}

/** Options of a request. */
export interface CallOptions {
  readonly body?: unknown;
  /** The error codes that the request may have as its outcome. */
  readonly codes?: readonly string[];
  /** The node to ask; any by default. */
  readonly via?: HttpDoor;
}

/** The part of a response that every write has. */
export interface Committed {
  readonly versionstamp: string;
}

const attemptCountMax = 6;
const batchTarget = "/v1/batch";
/** A request may meet these during any fault. With a short retention, a slow read gets 410. */
const transientStatuses: ReadonlySet<number> = new Set([408, 410, 429, 503, 504, 507]);

/** Sends requests. Each method returns undefined if the outcome is unknown. */
export class QueueRequests {
  readonly #stage: ClusterStage;
  #connections: HttpConnections;
  #isReliable = false;
  #keyCount = 0;

  constructor(stage: ClusterStage) {
    this.#stage = stage;
    this.#connections = new HttpConnections(stage.scheduler, stage.random.fork("connections"), 10);
  }

  /** From now on no connection breaks, and retries continue although the stage is over. */
  makeReliable(): void {
    const { scheduler, random } = this.#stage;
    this.#connections = new HttpConnections(scheduler, random.fork("reliable"), 0);
    this.#isReliable = true;
  }

  /** Sends a request once. @param line The method and the target. */
  async once<Body>(line: string, options: CallOptions = {}): Promise<Reply<Body> | undefined> {
    const reply = await this.#send<Body>(requestOf(line, options), options);
    return typeof reply === "object" ? reply : undefined;
  }

  /** Retries a request under one `Idempotency-Key`, each time on any node, and checks that all replies are equal. */
  async idempotent<Body>(
    line: string,
    options: CallOptions = {},
  ): Promise<Reply<Body> | undefined> {
    const stage = this.#stage;
    const { random, notes } = stage;
    const request = requestOf(line, options, { "idempotency-key": `queue.${++this.#keyCount}` });
    const wantedCount = random.below(6) === 0 ? 2 : 1;
    const replies: Reply<Body>[] = [];
    for (let count = 0; count < attemptCountMax && replies.length < wantedCount; count++) {
      if (count > 0 && stage.isOver && !this.#isReliable) break;
      const copies = random.below(8) === 0 ? [request, request] : [request];
      const answers = await Promise.all(copies.map((copy) => this.#send<Body>(copy, options)));
      replies.push(...answers.filter((answer) => typeof answer === "object"));
    }
    if (replies.length === 0) return undefined;
    const texts = new Set(replies.map(rememberedPart));
    if (texts.size > 1) notes.wrongs.push(`Retries of ${line} differ: ${[...texts].join(" and ")}`);
    return replies[0];
  }

  /** As `idempotent`, for the only operation of a batch. */
  inBatch<Body>(operation: object, options: CallOptions = {}): Promise<Reply<Body> | undefined> {
    return this.idempotent(`POST ${batchTarget}`, {
      ...options,
      body: { operations: [operation] },
    });
  }

  /** As `idempotent`, for two or more operations. Returns their results once all have succeeded. */
  async allInBatch<Body>(operations: readonly object[]): Promise<Body[] | undefined> {
    const reply = await this.idempotent<{ results: Body[] }>(`POST ${batchTarget}`, {
      body: { operations },
    });
    return reply?.body?.results;
  }

  /** Reads the entries under a prefix at one version, and retries until it succeeds. */
  async list<Value>(prefix: string): Promise<Map<string, Value>> {
    for (;;) {
      const reply = await this.once<{ entries: { key: string; value: Value }[] }>(
        `GET /v1/kv?prefix=${encodeURIComponent(prefix)}&limit=1000`,
      );
      if (reply?.body) return new Map(reply.body.entries.map(({ key, value }) => [key, value]));
    }
  }

  async #send<Body>(
    request: HttpRequest,
    { codes = [], via }: CallOptions,
  ): Promise<Reply<Body> | Broken> {
    const stage = this.#stage;
    const doors = stage.members().flatMap(({ door }) => door ?? []);
    const answer = doors.length === 0
      ? "unsent"
      : await this.#connections.send(via ?? doors[stage.random.below(doors.length)], request);
    if (typeof answer === "object") {
      if (answer.status === 204) return { body: undefined };
      const whole = JSON.parse(answer.text);
      const isResult = request.target === batchTarget && answer.status === 200;
      const body = isResult
        ? whole.results.find((one: { status: number }) => one.status !== 200) ?? whole.results[0]
        : whole;
      const status: number = isResult ? body.status : answer.status;
      if (status === 200) {
        return { body: isResult && whole.results.length > 1 ? { results: whole.results } : body };
      }
      const { code, failedAcks } = body;
      if (codes.includes(code)) return { body: undefined, code, failedAcks };
      if (!transientStatuses.has(status) && code !== "storage_failed") {
        stage.notes.wrongs.push(`${request.method} ${request.target} is ${status}: ${answer.text}`);
      }
    }
    await sleep(stage, 20);
    return answer === "unsent" ? answer : "unknown";
  }
}

/** Returns the version of a write. */
export function versionOf({ versionstamp }: Committed): number {
  return parseVersionstamp(versionstamp) ?? unreadable(versionstamp);
}

/** Returns a time in a response as a version. */
export function timeOf(text: string): number {
  return parseTime(text) ?? unreadable(text);
}

/**
 * Returns what every retry must repeat. Where a request has changed nothing, its versionstamp and the `id` of the job
 * that was in its way come from a new read.
 */
function rememberedPart({ body, ...refusal }: Reply<unknown>): string {
  const fields = { ...refusal, ...Object(body) };
  if (fields.added === false || fields.deleted === false) {
    fields.id = fields.versionstamp = undefined;
  }
  fields.results &&= fields.results.map((body: unknown) => rememberedPart({ body }));
  fields.ids &&= fields.ids.filter((_: string, at: number) => fields.added[at]);
  return JSON.stringify(Object.entries(fields).filter(([, value]) => value !== undefined));
}

function unreadable(text: string): never {
  throw new Error(`A response has the invalid time or versionstamp ${text}`);
}

function requestOf(
  line: string,
  { body }: CallOptions,
  more: Readonly<Record<string, string>> = {},
): HttpRequest {
  const [method, target] = line.split(" ");
  const headers = { "ankylo-timeout": "3s", "content-type": "application/json", ...more };
  return { method, target, headers, body: body === undefined ? undefined : JSON.stringify(body) };
}
