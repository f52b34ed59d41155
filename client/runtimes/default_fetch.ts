/**
 * The `fetch` of a client that is given none. It keeps calls from waiting behind watches, long polls or silent connections.
 *
 * On Node, HTTP/1.1 is enough for that. Deno shares one HTTP/2 connection, Bun limits concurrent requests, and both keep
 * idle connections for minutes, so they get spare pools. These exist only while they are needed, because the resource
 * sanitizer of `deno test` reports an open one. The state is that of the process, like the runtime's own pool.
 *
 * @module
 */
import { bunPool, isBun } from "./bun_pool.ts";
import { bypassingProxy, canKeepDenoPool, denoPool, isDenoTest } from "./deno_pool.ts";
import { overHttp1 } from "./node_dispatcher.ts";
import type { Pool } from "./pool.ts";
import { now } from "../core/time.ts";

/** Further long polls use a spare pool. HTTP/2 servers commonly allow 100 streams. */
const sharedPollCountMax = 32;
/** Further uploads use HTTP/2, so that a burst does not open a connection for each. */
const uploadCountMax = 32;
/** By then, the runtime has closed its idle connections. */
const avoidanceMs = 600_000;

/** By origin, when its connections were last abandoned. */
const abandonedAt = new Map<string, number>();
const spares = new Map<string, Pool>();
const uploadPools = new Map<string, Pool | undefined>();
let pollCount = 0;
let uploadCount = 0;

/** Sends a request with the runtime's `fetch`, and to loopback without a proxy. */
export function defaultFetch(url: string, init: RequestInit): Promise<Response> {
  if (isBun || url.startsWith("https:")) {
    if (/\/v1\/watch(\?|$)/.test(url)) return sendAlone(url, init);
    if (/[?&]wait=/.test(url)) return sendPoll(url, init);
    if (init.body && uploadCount < uploadCountMax && canKeepDenoPool()) {
      return sendUpload(url, init);
    }
  }
  if (!isAvoided(url)) return send(url, init, undefined);
  if (!isDenoTest) return send(url, init, spareFor(url));
  // A slow response must not fail a test that leaves its client open. Only HTTP/2 reuses a silent connection.
  return url.startsWith("https:") ? sendAlone(url, init) : send(url, init, undefined);
}

/** Stops using the connections to a URL's origin, unless that has happened since the silent request was sent. */
export function abandonConnections(url: string, sentAt: number): void {
  const origin = originOf(url);
  if (sentAt < (abandonedAt.get(origin) ?? -Infinity)) return;
  abandonedAt.set(origin, now());
  closeSpare(origin);
  uploadPools.get(origin)?.close();
  uploadPools.delete(origin);
}

/** Closes the spare pools. A later request opens a new one. */
export function closeSpares(): void {
  for (const origin of spares.keys()) closeSpare(origin);
}

function send(url: string, init: RequestInit, pool: Pool | undefined): Promise<Response> {
  return pool ? pool.fetch(url, init) : fetch(url, overHttp1(url, bypassingProxy(url, init)));
}

async function sendAlone(url: string, init: RequestInit): Promise<Response> {
  const pool = createPool(originOf(url));
  try {
    return await send(url, init, pool);
  } finally {
    pool?.close();
  }
}

async function sendPoll(url: string, init: RequestInit): Promise<Response> {
  try {
    const needsSpare = ++pollCount > sharedPollCountMax || isAvoided(url);
    return await send(url, init, needsSpare ? spareFor(url) : undefined);
  } finally {
    if (--pollCount === 0) {
      for (const origin of spares.keys()) {
        if (isDenoTest || !abandonedAt.has(origin)) closeSpare(origin);
      }
    }
  }
}

/**
 * Sends a request with a body over HTTP/1.1. Deno's `fetch` leaves Nagle's algorithm on, and over HTTP/2 it writes all
 * but the smallest bodies separately from their headers. They then wait 40 ms for the server's delayed acknowledgement.
 */
async function sendUpload(url: string, init: RequestInit): Promise<Response> {
  const origin = originOf(url);
  if (!uploadPools.has(origin)) uploadPools.set(origin, denoPool(origin));
  uploadCount++;
  try {
    return await send(url, init, uploadPools.get(origin));
  } finally {
    uploadCount--;
  }
}

function isAvoided(url: string): boolean {
  for (const [origin, time] of abandonedAt) {
    if (now() - time < avoidanceMs) continue;
    abandonedAt.delete(origin);
    closeSpare(origin);
  }
  return abandonedAt.size > 0 && abandonedAt.has(originOf(url));
}

function spareFor(url: string): Pool | undefined {
  const origin = originOf(url);
  const pool = spares.get(origin) ?? createPool(origin);
  if (pool) spares.set(origin, pool);
  return pool;
}

function closeSpare(origin: string): void {
  spares.get(origin)?.close();
  spares.delete(origin);
}

function createPool(origin: string): Pool | undefined {
  return isBun ? bunPool(origin) : denoPool(origin);
}

/** Empty for a relative URL. */
function originOf(url: string): string {
  return /^https?:\/\/[^/]*/.exec(url)?.[0] ?? "";
}
