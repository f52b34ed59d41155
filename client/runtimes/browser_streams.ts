/**
 * Warns when watches occupy all the connections that a browser opens to one origin over HTTP/1.1.
 *
 * @module
 */
import { isWorkerd } from "../core/host.ts";
import type { WarningReporter } from "../core/warning_reporter.ts";

const connectionCountMax = 6;

/** The open watches of all clients, by origin. */
const streamCounts = new Map<string, number>();

/** Counts an open watch. Returns the function to call when it has ended. */
export function countStream({ url }: Response, warnings: WarningReporter): () => void {
  // Apart from workerd, only a browser's pages and workers have an origin.
  if (!url || isWorkerd || (globalThis as { origin?: string }).origin === undefined) {
    return () => {};
  }
  const { origin } = new URL(url);
  const count = (streamCounts.get(origin) ?? 0) + 1;
  streamCounts.set(origin, count);
  if (count === connectionCountMax && !isMultiplexed(origin)) {
    warnings.reportOnce(streamCounts, origin, {
      code: "connections_exhausted",
      message: `${count} watches are open to ${origin}. Over HTTP/1.1, a browser opens no more ` +
        "connections, so other calls time out. Watch one common prefix, or use HTTPS with HTTP/2",
    });
  }
  return () => streamCounts.set(origin, (streamCounts.get(origin) ?? 1) - 1);
}

/** A browser hides the protocol of another origin, unless that sends `Timing-Allow-Origin`. */
function isMultiplexed(origin: string): boolean {
  const requests: readonly { readonly name: string; readonly nextHopProtocol?: string }[] =
    performance.getEntries?.() ?? [];
  return requests.some(({ name, nextHopProtocol = "" }) =>
    name.startsWith(`${origin}/`) && /^h[23]/.test(nextHopProtocol)
  );
}
