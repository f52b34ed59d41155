/**
 * Chooses the node for each attempt, and learns from the result.
 *
 * A first attempt goes to the leader of its key or, if any replica may serve it, to the nearest node. All others go to
 * the current URL, which moves on whenever it fails.
 *
 * @module
 */
import { errorOf } from "../core/errors.ts";
import type { FailureKind } from "../core/failures.ts";
import type { Reply } from "../http/transport.ts";
import { sendWithSignal } from "../http/with_signal.ts";
import type { Attempt } from "./attempt.ts";
import type { ConnectionSettings } from "./connection_settings.ts";
import { Liveness } from "./liveness.ts";
import { NearestNode } from "./nearest_node.ts";
import { PrimarySearch } from "./primary_search.ts";
import { methodOf, type StatedRequest } from "./request.ts";
import type { RetryPolicy } from "./retry_decision.ts";
import { Routing } from "./routing.ts";
import { SearchLeader } from "./search_leader.ts";

/** The position of the current URL, which a connection shares with its forks. */
export interface Cursor {
  index: number;
}

type Request = StatedRequest<unknown>;

/** What one connection knows about its nodes. */
export class Nodes {
  readonly urls: readonly string[];
  readonly routing: Routing;
  /** Undefined with a single URL: there is no other node to turn to. */
  readonly liveness: Liveness | undefined;
  readonly searchLeader: SearchLeader = new SearchLeader();
  /** Undefined with a single URL, too. */
  readonly #primary: PrimarySearch | undefined;
  readonly #nearest: NearestNode | undefined;
  readonly #cursor: Cursor;
  /** The node that has sent each stream. */
  readonly #senders = new WeakMap<object, string>();
  /** Set from a refusal by a cluster that is not the primary until the primary responds. */
  #hasLostPrimary = false;

  constructor(settings: ConnectionSettings, cursor: Cursor, closing: AbortSignal) {
    const { urls, options, transport } = settings;
    this.urls = urls;
    this.#cursor = cursor;
    this.routing = new Routing(settings, closing);
    if (urls.length === 1) return;
    if (options.routing !== false) this.#nearest = new NearestNode(settings, closing);
    this.#primary = new PrimarySearch(settings, closing);
    this.liveness = new Liveness((_, { signal }, { url, path }) =>
      sendWithSignal(transport, { url, path, headers: {}, redirect: "manual" }, signal)
    );
  }

  get current(): string {
    return this.urls[this.#cursor.index];
  }

  /** Resolves when the background requests that are now in progress have ended. */
  get search(): Promise<void> | undefined {
    const running = [this.routing.refreshing, this.#primary?.running, this.#nearest?.measuring];
    return running.some(Boolean) ? Promise.all(running).then(() => {}) : undefined;
  }

  /** Returns the best node for the first attempt of a request, if one is known. */
  routeOf({ kind, consistency, key }: Request): string | undefined {
    if (kind === "watch" || kind === "node") return undefined;
    return consistency ? this.#nearest?.beside(this.current) : this.routing.routes()?.urlOf(key);
  }

  /** Returns the search for the primary if a request needs that, and has a choice of URLs. */
  primaryFor({ kind, consistency, url }: Request): PrimarySearch | undefined {
    return kind === "node" || consistency || url ? undefined : this.#primary;
  }

  /** Moves on from a URL. Several requests may have failed there, so only the first has an effect. */
  leave(url: string | undefined): void {
    if (url === this.current) this.#cursor.index = (this.#cursor.index + 1) % this.urls.length;
  }

  /** Notes a failure that another node may not have. @param isRouted `routeOf` chose the URL. */
  failedAt(url: string, request: Request, kind: FailureKind, isRouted: boolean): void {
    this.leave(url);
    this.#hasLostPrimary ||= kind === "notPrimary";
    if (request.consistency || kind === "unreachable") this.#nearest?.avoid(url);
    // Forwarding through another node would not relieve an overloaded leader.
    if (isRouted && !request.consistency && kind !== "overloaded") this.routing.suspend(url);
  }

  noteSender(stream: Reply, url: string): void {
    this.#senders.set(stream, url);
  }

  senderOf(stream: Response): string | undefined {
    return this.#senders.get(stream);
  }

  /** Notes the role that a response states. Returns false if it needs `checkSecondary` before it is used. */
  acceptsRole(reply: Reply, request: Request, url: string): boolean {
    if (!this.#primary) return true;
    const role = reply.headers.get("ankylo-role");
    if (this.primaryFor(request)) {
      if (!role && reply.ok) this.#foundPrimary(url);
      return !role;
    }
    if (!request.consistency) return true;
    if (role === "former-primary") {
      // Its data no longer changes.
      this.leave(url);
      this.#nearest?.avoid(url);
    }
    // The data of a rehearsal is not merely stale.
    return role !== "rehearsal" || request.url !== undefined;
  }

  /** Discards the response of a cluster that states a role, if another URL may be the primary. @throws {AnkyloError} */
  async checkSecondary(
    reply: Reply,
    { attempt, request, policy }: {
      readonly attempt: Attempt;
      readonly request: Request;
      readonly policy: RetryPolicy;
    },
  ): Promise<void> {
    const primary = this.#primary;
    if (!primary) return;
    const { ok, status } = reply;
    primary.secondaries.add(attempt.url);
    // The outcome of a write holds whatever the role: it may have been applied just before the change.
    if (request.isWrite && (ok || status >= 500)) return;
    const refreshing = primary.refresh(attempt.signal);
    const mustWait = primary.isAbsent
      ? primary.isOutdated
      : policy.insistsOnPrimary || !primary.hasSeenPrimary;
    if (mustWait) await refreshing;
    if (primary.isAbsent || status >= 500) return;
    // So does that of an admin request, which would have been refused unless it had begun on a primary.
    if (ok && request.kind === "admin" && methodOf(request) !== "GET") return;
    const role = reply.headers.get("ankylo-role");
    const refusal = errorOf({
      status: 503,
      code: role === "former-primary" ? "read_only" : "standby",
      detail: `Cannot reach the primary: ${attempt.url} is a ${role?.replace("-", " ")}`,
      retryable: true,
    });
    attempt.discard(refusal);
    throw refusal;
  }

  #foundPrimary(url: string): void {
    this.#primary?.foundAt(url);
    if (!this.#hasLostPrimary || url !== this.current) return;
    this.#hasLostPrimary = false;
    this.routing.moveTo(url);
  }
}
