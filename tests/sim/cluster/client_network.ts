/**
 * The `fetch` of a simulated client process: its connections to the nodes' HTTP applications.
 *
 * As with TCP, data that meets a cut waits for its end, so a request may arrive long after its sender has given up.
 *
 * @module
 */
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { HttpConnections, type HttpRequest } from "./http_door.ts";
import type { MemberClock } from "./member_clock.ts";
import type { SimMember } from "./sim_member.ts";

/** One of this many connections breaks. */
const breakShare = 15;
/** A stream notices this soon that its node has died. */
const resetMs = 500;

/** How a process reaches the cluster. */
export interface NetworkOptions {
  /** The position of the only node that it knows. It knows all by default. */
  readonly nodeAt?: number;
  /** The fraction of complete responses that is lost, beside the connections that break. */
  readonly lossRate?: number;
}

/** Carries the requests of one process. */
export class ClientNetwork {
  /** One for each member at the start. Like DNS names, they follow changes of the membership. */
  readonly urls: readonly string[];
  readonly #stage: ClusterStage;
  readonly #clock: MemberClock;
  readonly #lossRate: number;
  readonly #connections: HttpConnections;
  /** Closes each open stream at its node. */
  readonly #streams = new Set<() => void>();
  #cut: (PromiseWithResolvers<void> & { readonly passesRequests: boolean }) | undefined;

  constructor(
    stage: ClusterStage,
    clock: MemberClock,
    { nodeAt, lossRate = 0 }: NetworkOptions = {},
  ) {
    const { scheduler, random, members } = this.#stage = stage;
    this.#clock = clock;
    this.#lossRate = lossRate;
    this.#connections = new HttpConnections(scheduler, random, breakShare);
    const first = random.below(members().length);
    this.urls = nodeAt !== undefined
      ? [`http://node:${1 + nodeAt}`]
      : members().map((_, at, { length }) => `http://node:${1 + (first + at) % length}`);
  }

  /** Holds back all responses, and optionally lets requests through, until `heal`. */
  cut({ passesRequests }: { readonly passesRequests: boolean }): void {
    this.#cut ??= { ...Promise.withResolvers<void>(), passesRequests };
  }

  heal(): void {
    this.#cut?.resolve();
    this.#cut = undefined;
  }

  /** Closes the streams of a process that has ended. */
  close(): void {
    for (const close of this.#streams) close();
  }

  readonly fetch: typeof fetch = (input, init = {}) =>
    new Promise((resolve, reject) => {
      const { signal } = init;
      signal?.throwIfAborted();
      const abort = () => reject(signal?.reason);
      signal?.addEventListener("abort", abort);
      this.#exchange(new URL(String(input)), init).then(async (response) => {
        await this.#received();
        signal?.removeEventListener("abort", abort);
        if (response === undefined) reject(new TypeError("The connection failed"));
        else if (signal?.aborted) await response.body?.cancel();
        else resolve(response);
      }).catch((error) => this.#stage.notes.wrongs.push(`${input}: ${error?.stack ?? error}`));
    });

  /** Returns undefined if the connection fails. */
  async #exchange(url: URL, init: RequestInit): Promise<Response | undefined> {
    const { random, members } = this.#stage;
    const request: HttpRequest = {
      method: init.method ?? "GET",
      target: url.pathname + url.search,
      headers: { ...init.headers as Record<string, string> },
      body: init.body as string | undefined,
    };
    await this.#running();
    if (this.#cut?.passesRequests === false) {
      await this.#cut.promise;
      if (init.signal?.aborted && random.below(3) > 0) return undefined;
    }
    const member = members()[(Number(url.port) - 1) % members().length];
    if (member.door === undefined) return undefined;
    if (url.pathname === "/v1/watch") return await this.#openStream(member, request);
    const answer = await this.#connections.send(member.door, request);
    const mayLose = this.#lossRate > 0 && !this.#stage.isOver;
    if (mayLose && random.fraction() < this.#lossRate) return undefined;
    return typeof answer === "object" ? new Response(answer.text || null, answer) : undefined;
  }

  async #openStream(member: SimMember, request: HttpRequest): Promise<Response | undefined> {
    const { door, clock } = member;
    const sent = new Request(`http://localhost${request.target}`, { headers: request.headers });
    const response = await Promise.resolve(door?.(sent)).catch(() => undefined);
    if (!response?.body) return response;
    const reader = response.body.getReader();
    const close = () => {
      if (this.#streams.delete(close)) clock?.whenRunning(() => reader.cancel().catch(() => {}));
    };
    this.#streams.add(close);
    const resetOnDeath = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
      while (this.#streams.has(close) && member.door === door) await sleep(this.#stage, resetMs);
      await this.#received();
      if (this.#streams.delete(close)) controller.error(new TypeError("The connection was reset"));
    };
    const body = new ReadableStream<Uint8Array>(
      {
        start: (controller) => void resetOnDeath(controller),
        pull: async (controller) => {
          const { done, value } = await reader.read();
          await this.#received();
          if (!done) return controller.enqueue(value);
          this.#streams.delete(close);
          controller.close();
        },
        cancel: close,
      },
      { highWaterMark: 0 },
    );
    return new Response(body, { status: response.status, headers: response.headers });
  }

  /** Resolves when data from a node reaches the process. */
  async #received(): Promise<void> {
    await sleep(this.#stage, this.#stage.random.fraction());
    await this.#cut?.promise;
    await this.#running();
  }

  #running(): Promise<void> {
    return new Promise((resolve) => this.#clock.whenRunning(resolve));
  }
}
