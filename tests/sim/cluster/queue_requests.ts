/**
 * The HTTP requests of the simulated queue clients. They go to any node, over connections that break.
 *
 * @module
 */
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { HttpConnections, type HttpRequest } from "./http_door.ts";

/** A response that tells the outcome of a request. */
export interface Reply<Body> {
  readonly status: number;
  /** Undefined unless the status is 200. */
  readonly body: Body | undefined;
}

/** Options of a request. */
export interface CallOptions {
  readonly body?: unknown;
  /** The statuses besides 200 that the request may have as its outcome. */
  readonly others?: readonly number[];
}

const attemptCountMax = 6;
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
  once<Body>(line: string, options: CallOptions = {}): Promise<Reply<Body> | undefined> {
    return this.#send(requestOf(line, options), options);
  }

  /** Retries a request under one `Idempotency-Key`, and checks that all its replies are equal. */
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
      replies.push(...answers.filter((answer) => answer !== undefined));
    }
    const texts = new Set(replies.map((reply) => JSON.stringify(reply)));
    if (texts.size > 1) notes.wrongs.push(`Retries of ${line} differ: ${[...texts].join(" and ")}`);
    return replies.at(0);
  }

  async #send<Body>(
    request: HttpRequest,
    { others = [] }: CallOptions,
  ): Promise<Reply<Body> | undefined> {
    const stage = this.#stage;
    const doors = stage.members().flatMap(({ door }) => door ?? []);
    const answer = doors.length === 0
      ? "unsent"
      : await this.#connections.send(doors[stage.random.below(doors.length)], request);
    if (typeof answer === "object") {
      const { status, text } = answer;
      if (status === 200) return { status, body: JSON.parse(text) };
      if (others.includes(status)) return { status, body: undefined };
      if (!transientStatuses.has(status) && !text.includes('"storage_failed"')) {
        stage.notes.wrongs.push(`${request.method} ${request.target} is ${status}: ${text}`);
      }
    }
    await sleep(stage, 20);
    return undefined;
  }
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
