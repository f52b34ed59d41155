/**
 * Measures the lag between two servers that replicate to each other: each gets puts at a steady rate, and a watch on
 * the other tells when they have come. The lag of a put begins when it is sent. A server that cannot hold the rate
 * shows in the rate that was reached.
 *
 * @module
 */
import { comes } from "./ankylo_node.ts";
import { answerReader } from "./protocols.ts";
import { percentile } from "./statistics.ts";

/** One of the two servers. */
export interface LagSide {
  readonly port: number;
  /** The number of the first key that is put here. */
  readonly firstKey: number;
  /** Returns a maker of puts in HTTP, for one connection. */
  requests(): (keyNumber: number) => Uint8Array;
  /** Opens a stream that names the keys which come from the other side. */
  watch(signal: AbortSignal): Promise<Response>;
}

const connectionCount = 128;
const warmUpMs = 1_000;
const patienceMs = 60_000;

/** Loads both sides. @throws where a put fails, or never comes. */
export async function measureLag(
  sides: readonly [LagSide, LagSide],
  { perSecond, durationMs }: { readonly perSecond: number; readonly durationMs: number },
): Promise<{ p50Ms: number; p99Ms: number; reachedPerSecond: number }> {
  const count = Math.round(perSecond * (warmUpMs + durationMs) / 1_000);
  const ending = new AbortController();
  const streams = await Promise.all(sides.map((side) => side.watch(ending.signal)));
  const startMs = performance.now();
  const dueMs = (place: number) => startMs + place * 1_000 / perSecond;
  const sentMs = new Map<number, number>();
  const lags = new Map<number, number>();
  const hearing = Promise.allSettled(streams.map((stream, at) =>
    hearKeys(stream, (key) => {
      const place = key - sides[1 - at].firstKey;
      if (place < 0 || place >= count || lags.has(key)) return;
      const isWarm = dueMs(place) >= startMs + warmUpMs;
      lags.set(key, isWarm ? performance.now() - (sentMs.get(key) ?? NaN) : NaN);
    })
  ));
  try {
    await Promise.all(sides.map((side) => putInTime(side, { count, dueMs, sentMs })));
    if (!await comes(() => Promise.resolve(lags.size === 2 * count), patienceMs)) {
      throw new Error(`Cannot measure the lag: ${lags.size} of ${2 * count} puts have come`);
    }
  } finally {
    ending.abort();
    await hearing;
  }
  const sorted = Float64Array.from(lags.values()).filter(Number.isFinite).sort();
  const lastMs = sentMs.values().reduce((last, one) => Math.max(last, one));
  return {
    p50Ms: percentile(sorted, 0.5),
    p99Ms: percentile(sorted, 0.99),
    reachedPerSecond: count / (lastMs - startMs) * 1_000,
  };
}

async function putInTime(
  { port, firstKey, requests }: LagSide,
  { count, dueMs, sentMs }: {
    count: number;
    dueMs(place: number): number;
    sentMs: Map<number, number>;
  },
): Promise<void> {
  let next = 0;
  await Promise.all(Array.from({ length: connectionCount }, async () => {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port });
    connection.setNoDelay(true);
    const requestOf = requests();
    const reader = answerReader("ankylo", { kind: "get" });
    const buffer = new Uint8Array(4_096);
    for (let place = next++; place < count; place = next++) {
      const delayMs = dueMs(place) - performance.now();
      if (delayMs > 0) await new Promise((resolve) => setTimeout(resolve, delayMs));
      sentMs.set(firstKey + place, performance.now());
      const request = requestOf(firstKey + place);
      for (let at = 0; at < request.length;) at += await connection.write(request.subarray(at));
      for (let isWhole = false; !isWhole;) {
        const sizeBytes = await connection.read(buffer);
        if (sizeBytes === null) throw new Error("Cannot put: the connection was closed");
        isWhole = reader.take(buffer.subarray(0, sizeBytes));
      }
      if (!reader.isSuccess) throw new Error(`Cannot put key ${firstKey + place}`);
    }
  }));
}

async function hearKeys({ body }: Response, onKey: (keyNumber: number) => void): Promise<void> {
  let rest = "";
  for await (const piece of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const text = rest + piece;
    for (const [, digits] of text.matchAll(/bench\/(\d{12})/g)) onKey(Number(digits));
    rest = text.slice(-17);
  }
}
