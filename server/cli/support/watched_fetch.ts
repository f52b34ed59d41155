/**
 * Ends the requests of commands when their node falls silent, before or during the response.
 *
 * A request may take long on a node that answers liveness probes.
 *
 * @module
 */
import type { Liveness, SilenceLimits } from "../../../client/mod.ts";
import { parseDurationMs } from "../../formats/durations.ts";
import type { Fetch } from "../../formats/trusting_fetch.ts";

/** For a request that another node can serve. */
export const failoverLimits: SilenceLimits = { probeAfterMs: 1_000, probeMs: 3_000 };
/** For a request that fails if its node is given up. */
export const lastResortLimits: SilenceLimits = { probeAfterMs: 1_000, probeMs: 9_000 };
/** Exceeds every default timeout of a node, with the extensions for resharding and for many shards. */
export const responseMsMax = 60_000;

/** A node has the rest of a body or of a line ready, so a longer gap is a broken connection. */
const bodyGapMsMax = 10_000;
/** The slowest upload that is waited for. */
const uploadBytesPerMs = 10;
const newline = 0x0a;

/** Returns true if the response to a request is a stream, which may pause between lines. */
export function acceptsStream(headers: RequestInit["headers"]): boolean {
  return /x-ndjson|event-stream/.test(new Headers(headers).get("accept") ?? "");
}

/** Returns a `fetch` for one node. The call or the body fails with a `SilenceError` at a limit. */
export function watchedFetch(
  fetch: Fetch,
  { liveness, server, limits, onSilent }: {
    readonly liveness: Liveness;
    readonly server: string;
    readonly limits: SilenceLimits;
    onSilent(): void;
  },
): Fetch {
  return async (url, init) => {
    const ending = new AbortController();
    const signal = init.signal ? AbortSignal.any([init.signal, ending.signal]) : ending.signal;
    const watched = async <Result>(wait: Promise<Result>, waitMsMax: number): Promise<Result> => {
      const watch = liveness.watch(server, { ...limits, waitMsMax }, (error) => {
        onSilent();
        ending.abort(error);
      });
      try {
        return await wait;
      } catch (error) {
        throw ending.signal.reason ?? error;
      } finally {
        watch.clear();
      }
    };
    const response = await watched(
      fetch(url, { ...init, signal }),
      headersMsMax(url.slice(server.length), init),
    );
    if (response.body === null) return response;
    const reader = response.body.getReader();
    // Deno no longer passes an abort on to a body once its `Response` has been garbage collected.
    ending.signal.addEventListener("abort", () => reader.cancel().catch(() => {}));
    const isStream = response.ok && acceptsStream(init.headers);
    let mayPause = isStream;
    const body = new ReadableStream<Uint8Array>(
      {
        async pull(controller) {
          const { done, value } = await watched(reader.read(), mayPause ? Infinity : bodyGapMsMax);
          // A cancelled body must not pass for a complete one.
          ending.signal.throwIfAborted();
          if (done) return controller.close();
          mayPause = isStream && value.at(-1) === newline;
          controller.enqueue(value);
        },
        cancel: (reason) => reader.cancel(reason),
        // Without reading ahead, a slow consumer is not mistaken for a silent node.
      },
      { highWaterMark: 0 },
    );
    return new Response(body, response);
  };
}

/** Returns the time after which a healthy node has answered a request, if only with a timeout. */
function headersMsMax(path: string, { headers, body }: RequestInit): number {
  if (path.startsWith("/v1/admin/")) return Infinity;
  const requested = [
    new Headers(headers).get("ankylo-timeout"),
    /[?&]wait=([^&]+)/.exec(path)?.[1],
  ];
  const uploadMs = ((body as { readonly length?: number })?.length ?? 0) / uploadBytesPerMs;
  return requested.reduce(
    (sumMs: number, text) => sumMs + (text ? parseDurationMs(text) ?? Infinity : 0),
    responseMsMax + uploadMs,
  );
}
