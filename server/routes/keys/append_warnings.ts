/**
 * Warns when an `append` leaves a JSON value invalid.
 *
 * The result of the command cannot say so, because replicas of older releases must compute the same result. So the
 * value is read back at the version of the commit. A failure of that read only loses the warning.
 * Reading and parsing can cost far more than the append, so beyond a fixed rate appends go unexamined.
 *
 * @module
 */
import type { WorkerContext } from "../../http/context.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { documentForm, isInvalidJson, type NewValue, traitsOf } from "../../node/mod.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt } from "../../wire/warnings.ts";
import { isJsonType } from "./json_warnings.ts";
import type { EnqueuingTransaction } from "../queues/queue_enqueue.ts";

type Write = EnqueuingTransaction["mutations"][number];

const readKeyCountMax = 16;
const readMsMax = 500;
const keysPerSecondMax = 200;
const parsedBytesPerSecondMax = 524_288;

/** What may still be examined in the current second. */
interface Allowance {
  readonly endMs: number;
  keyCount: number;
  parsedBytes: number;
}

const allowances = new WeakMap<WorkerContext, Allowance>();

/** Examines the keys that a committed transaction has appended to. Returns undefined at once if there are none. */
export function warnOfBrokenJson(
  exchange: Exchange,
  mutations: readonly Write[],
  version: number,
): Promise<unknown> | undefined {
  if (!mutations.some(isAppend)) return undefined;
  const nowMs = exchange.context.clock.monotonicMs();
  const allowance = allowanceAt(nowMs, exchange.context);
  if (allowance.keyCount <= 0 || allowance.parsedBytes <= 0) return undefined;
  const appends = mutations.filter(isAppend);
  const ofJson = new Set(
    appends.filter(({ value }) => isJsonType(value.contentType)).map(({ key }) => key),
  );
  const keys = [...new Set([...ofJson, ...appends.map(({ key }) => key)])].slice(
    0,
    readKeyCountMax,
  );
  allowance.keyCount -= keys.length;
  const deadlineMs = nowMs + Math.min(readMsMax, (exchange.deadlineMs - nowMs) / 2);
  return Promise.all(
    keys.map((key) =>
      examine(exchange, { key, version, deadlineMs, allowance, isLikelyJson: ofJson.has(key) })
    ),
  );
}

function isAppend(write: Write): write is Write & { readonly value: NewValue } {
  return traitsOf(write)?.writes === "suffix";
}

function allowanceAt(nowMs: number, context: WorkerContext): Allowance {
  const current = allowances.get(context);
  if (current !== undefined && nowMs < current.endMs) return current;
  const next = {
    endMs: nowMs + 1_000,
    keyCount: keysPerSecondMax,
    parsedBytes: parsedBytesPerSecondMax,
  };
  allowances.set(context, next);
  return next;
}

async function examine(
  exchange: Exchange,
  { key, version, deadlineMs, allowance, isLikelyJson }: {
    readonly key: string;
    readonly version: number;
    readonly deadlineMs: number;
    readonly allowance: Allowance;
    readonly isLikelyJson: boolean;
  },
): Promise<void> {
  const { database } = exchange.context;
  try {
    if (!isLikelyJson) {
      // Most appends are to text, which any replica can tell without waiting for the commit.
      const { value } = await database.get(key, { deadlineMs, freshness: { kind: "eventual" } });
      if (value !== undefined && !isJsonType(value.contentType)) return;
    }
    const { value } = await database.get(key, { deadlineMs, at: version });
    if (value === undefined || !isJsonType(value.contentType) || allowance.parsedBytes <= 0) return;
    allowance.parsedBytes -= value.bytes.length;
    if (!isInvalidJson(value.bytes, documentForm(value.contentType))) return;
    exchange.warn(
      "append_breaks_json",
      `append adds bytes, so the value of ${excerpt(keyText(key) ?? key)} is not valid JSON now; ` +
        'to extend an array, use a JSON Patch: [{"op":"add","path":"/-","value":...}]',
    );
  } catch {
    // A failed read only loses the warning.
  }
}
