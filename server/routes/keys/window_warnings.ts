/**
 * Warns when arithmetic with a `window` leaves a key that never expires, so that a rate limit would never reset.
 *
 * The result of the command cannot say so, because replicas of older releases must compute the same result. So the
 * key is read after the commit.
 *
 * @module
 */
import type { Exchange } from "../../middleware/exchange.ts";
import type { StoredValue } from "../../node/mod.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt, type Write } from "../../wire/warnings.ts";
import { ReadAllowance, warningDeadlineMs } from "./warning_reads.ts";

type WindowWrite = Write & { readonly windowMicros?: number };

const keyCountMax = 100;
const readCountAtOnce = 16;
const allowance = new ReadAllowance();

/**
 * Examines the writes that have a window. Returns undefined at once if there are none.
 *
 * @param versionAt Returns the version of the write at an index; undefined if it has failed.
 */
export function warnOfEndlessWindows(
  exchange: Exchange,
  writes: readonly WindowWrite[],
  versionAt: (index: number) => number | undefined,
): Promise<void> | undefined {
  if (!writes.some(hasWindow)) return undefined;
  const versions = new Map<string | undefined, number>();
  const keys = new Set<string>();
  for (const [at, write] of writes.entries()) {
    const version = versionAt(at);
    if (version === undefined) continue;
    versions.set(write.key, version);
    if (hasWindow(write) && keys.size < keyCountMax) keys.add(write.key);
  }
  return examine(exchange, [...keys], versions);
}

function hasWindow(write: WindowWrite): write is WindowWrite & { readonly key: string } {
  return write.windowMicros !== undefined;
}

async function examine(
  exchange: Exchange,
  keys: readonly string[],
  versions: ReadonlyMap<string | undefined, number>,
): Promise<void> {
  const { database } = exchange.context;
  const deadlineMs = warningDeadlineMs(exchange);
  const isEndlessKey = async (key: string): Promise<boolean> => {
    const local = database.getNow(key);
    if (local !== undefined || !allowance.take(exchange)) return isEndless(local?.value);
    const freshness = { kind: "eventual", sessionVersion: versions.get(key) } as const;
    // The write has committed, so no failure of this read may reach the client.
    const found = await database.get(key, { deadlineMs, freshness }).catch(() => undefined);
    return isEndless(found?.value);
  };
  for (let at = 0; at < keys.length; at += readCountAtOnce) {
    const some = keys.slice(at, at + readCountAtOnce);
    const first = (await Promise.all(some.map(isEndlessKey))).indexOf(true);
    if (first < 0) continue;
    return exchange.warn(
      "window_ignored",
      `${excerpt(keyText(some[first]) ?? some[first])} will never expire, because window applies ` +
        "only to a new key; delete the key to reset it, or give it a TTL with touch",
    );
  }
}

function isEndless(value: StoredValue | undefined): boolean {
  return value !== undefined && value.expiresAt === undefined && value.lease === undefined;
}
