/**
 * Distinguishes a slow request from a silent node, by probing `/livez` while the request waits.
 *
 * Time is counted in timer ticks, so a pause of this process is not blamed on the node.
 *
 * @module
 */
import { host } from "../core/host.ts";

/** When a wait ends. */
export interface SilenceLimits {
  /** Time without data before the node is probed, and between probes. */
  readonly probeAfterMs: number;
  /** Time for the node to answer a probe. */
  readonly probeMs: number;
  /** Ends the wait even if probes succeed: a load balancer may send them to another node. */
  readonly waitMsMax?: number;
}

/** A wait for a node. */
export interface SilenceWatch {
  /** Reports data from the node, which restarts the wait. */
  heard(): void;
  clear(): void;
}

/** A node has stopped responding, although its connection is open. */
export class SilenceError extends Error {
  constructor(silentMs: number) {
    super(`no response for ${Math.round(silentMs / 1_000)} s; the node may be frozen or cut off`);
  }

  override toString(): string {
    return this.message;
  }
}

/** The state that all waits for one node share. */
interface WatchedNode {
  watchCount: number;
  answeredCount: number;
  probe?: AbortController;
}

/** As `fetch`. `parts` has the same URL as a base URL and a path. */
type Fetch = (
  url: string,
  init: { readonly redirect: "manual"; readonly signal: AbortSignal },
  parts: { readonly url: string; readonly path: string },
) => Promise<Pick<Response, "status" | "text">>;

const tickMs = 250;

/** Watches the nodes for which requests wait. Each node gets one probe at a time. */
export class Liveness {
  readonly #fetch: Fetch;
  readonly #nodes = new Map<string, WatchedNode>();

  constructor(fetch: Fetch) {
    this.#fetch = fetch;
  }

  /** Calls `onSilent` once if the node at a base URL exceeds a limit before the watch is cleared. */
  watch(url: string, limits: SilenceLimits, onSilent: (error: SilenceError) => void): SilenceWatch {
    const { probeAfterMs, probeMs, waitMsMax = Infinity } = limits;
    const node = this.#nodes.get(url) ?? { watchCount: 0, answeredCount: 0 };
    this.#nodes.set(url, node);
    node.watchCount++;
    let { answeredCount } = node;
    let waitedMs = 0;
    /** Time since the last data or successful probe. */
    let silentMs = 0;
    let isCleared = false;
    const clear = () => {
      if (isCleared) return;
      isCleared = true;
      host.clearInterval(timer);
      if (--node.watchCount > 0) return;
      this.#nodes.delete(url);
      node.probe?.abort();
    };
    const timer = host.setInterval(() => {
      waitedMs += tickMs;
      silentMs = answeredCount === node.answeredCount ? silentMs + tickMs : 0;
      answeredCount = node.answeredCount;
      const isSilent = silentMs >= probeAfterMs + probeMs;
      if (isSilent || waitedMs >= waitMsMax) {
        // Later waits must not depend on a probe that may be lost.
        if (isSilent) node.probe?.abort();
        clear();
        onSilent(new SilenceError(isSilent ? silentMs : waitedMs));
      } else if (silentMs >= probeAfterMs && !node.probe) {
        const probe = node.probe = new AbortController();
        // After a failure, the next tick probes again.
        this.#responds(url, probe.signal).then((isAlive) => {
          if (isAlive) node.answeredCount++;
          node.probe = undefined;
        }, () => node.probe = undefined);
      }
    }, tickMs);
    return { heard: () => void (waitedMs = silentMs = 0), clear };
  }

  async #responds(url: string, signal: AbortSignal): Promise<boolean> {
    const path = "/livez";
    const response = await this.#fetch(url + path, { redirect: "manual", signal }, { url, path });
    await response.text();
    // A proxy reports an unreachable node with 502 to 504. It may refuse the path with anything else.
    return response.status < 502;
  }
}
