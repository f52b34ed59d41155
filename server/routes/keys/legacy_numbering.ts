/**
 * Runs a batch with an `Idempotency-Key` whose operations release 0.6.0 numbers differently. That release leaves out
 * those that it refuses before it takes the first key and counts positions.
 *
 * @module
 */
import { invariant, mapInSteps, runSteps, type Steps } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { valueSizeBytesDefault } from "../../node/defaults.ts";
import {
  type BatchOperation,
  type BatchOperationResult,
  numberedOperation,
  type RequestIdentity,
} from "../../node/mod.ts";
import { RequestError } from "../../wire/errors.ts";
import type { Enqueue } from "../queues/queue_enqueue.ts";
import { type BatchBody, identityOfBatch } from "./batch_identity.ts";
import { parsedSizeOf } from "./mutations.ts";

/** An item of a batch: its operation, or why this node refuses it. */
export type Given = BatchOperation | Enqueue | RequestError;
/** The same for all items, with the operations ready to run. */
export type Asked = readonly (BatchOperation | RequestError)[];

/** Operations of a batch that run with one identity. */
export interface BatchPart {
  readonly operations: readonly BatchOperation[];
  readonly request: RequestIdentity | undefined;
  /** As in `BatchOptions`. */
  readonly positions?: readonly number[];
}

/** A batch with an idempotency key, and the stages of its route. */
export interface KeyedBatch {
  readonly body: BatchBody;
  readonly given: readonly Given[];
  readonly asked: Asked;
  readonly request: RequestIdentity;
  /** Parses and authorizes an item. */
  read(item: unknown): Given;
  plan(request: RequestIdentity): Promise<Asked> | Asked;
  run(part: BatchPart): Promise<readonly BatchOperationResult[]>;
}

interface Numbering {
  readonly asked: Asked;
  readonly request: RequestIdentity;
  /** The number of each item that counts, by its position. */
  readonly numbers: ReadonlyMap<number, number>;
}

const durationNames = ["ttl", "window", "delay", "backoff"];
const barePattern = /^\d+(?:\.\d+)?$/;

/** Returns whether a node refuses an item, or would with the default limit. */
export function mayBeRefused(one: Given): boolean {
  return one instanceof RequestError || parsedSizeOf(one) > valueSizeBytesDefault;
}

/** Runs each accepted operation with the identity of its earlier attempts. Returns their results in order. */
export async function runNumbered(
  exchange: Exchange,
  batch: KeyedBatch,
): Promise<{ readonly asked: Asked; readonly results: readonly BatchOperationResult[] }> {
  const { clock, database } = exchange.context;
  const accepted = [...batch.given.keys()].filter((at) => isOperation(batch.given[at]));
  if (accepted.length === 0) return { asked: batch.asked, results: [] };
  const numberings = await numberingsOf(exchange, batch);
  const [current, ...legacy] = numberings.map(({ asked, request, numbers }) =>
    accepted.map((at) => {
      const [operation, index] = [asked[at], numbers.get(at)];
      const isCounted = isOperation(operation) && index !== undefined;
      return isCounted ? numberedOperation(operation, request, index) : undefined;
    })
  );
  // One unavailable shard must leave time for the operations on the others.
  const deadlineMs = (clock.monotonicMs() + exchange.deadlineMs) / 2;
  const chosen = await database.chooseNumberings(
    [current.filter((one) => one !== undefined), ...legacy],
    { deadlineMs },
  );

  const asked = [...batch.asked];
  const error = new RequestError("no_leader", "Cannot look up earlier attempts; retry the batch");
  const results: BatchOperationResult[] = accepted.map(() => ({ kind: "failed", error }));
  for (const [choice, indexes] of Map.groupBy(accepted.keys(), (index) => chosen[index])) {
    if (choice === undefined) continue;
    const { asked: planned, request, numbers } = numberings[choice];
    const places = indexes.map((index) => accepted[index]);
    const found = await batch.run({
      operations: places.map((at) => asked[at] = planned[at]).filter(isOperation),
      request,
      positions: places.flatMap((at) => numbers.get(at) ?? []),
    });
    if (indexes[0] === 0 && found.every(isMismatch)) {
      return { asked, results: results.fill(found[0]) };
    }
    for (const [at, index] of indexes.entries()) results[index] = found[at];
  }
  return { asked, results };
}

/** Returns whether an item is accepted. */
export function isOperation<One>(one: One | RequestError): one is One {
  return !(one instanceof RequestError);
}

/** Returns whether an operation's identity has the record of another request. */
export function isMismatch(result: BatchOperationResult): boolean {
  return result.kind === "write" && result.result.outcome === "request_mismatch";
}

/** Returns the numberings by position, of 0.6.0 with this node's settings, and of 0.6.0 before a limit was raised. */
async function numberingsOf(exchange: Exchange, batch: KeyedBatch): Promise<Numbering[]> {
  const { clock } = exchange.context;
  const { body, given } = batch;
  const numberingOf = async (counted: readonly number[]): Promise<Numbering> => {
    const numbers = new Map(counted.map((at, number) => [at, number]));
    if (!(counted[0] > 0)) return { asked: batch.asked, request: batch.request, numbers };
    const items = body.items.slice(counted[0]);
    const request = await runSteps(identityOfBatch(exchange, { ...body, items }), clock);
    invariant(request !== undefined, "The batch has an idempotency key");
    return { asked: await batch.plan(request), request, numbers };
  };
  const counted = await runSteps(countedPositions(batch), clock);
  const small = counted.filter((at) => !(isOperation(given[at]) && mayBeRefused(given[at])));
  const lists = [[...given.keys()], counted, ...small.length < counted.length ? [small] : []];
  return await Promise.all(lists.map(numberingOf));
}

/** Returns the positions in the request of the operations that release 0.6.0 counts. */
function* countedPositions({ body: { items }, given, read }: KeyedBatch): Steps<number[]> {
  const isCounted = yield* mapInSteps(items, (item, at) => {
    const refusal = given[at];
    if (!(refusal instanceof RequestError) || refusal.code === "invalid_json") return true;
    const former = formerMeaningOf(item, refusal);
    return former !== undefined && isOperation(read(former));
  }, () => 0);
  return [...items.keys()].filter((at) => isCounted[at]);
}

/** Rewrites what only this release refuses. Returns undefined if an item has nothing of that kind. */
function formerMeaningOf(item: unknown, { message }: RequestError): object | undefined {
  const given: Readonly<Record<string, unknown>> = Object(item);
  const changes: Record<string, unknown> = {};
  for (const name of durationNames) {
    const parts = [given[name]].flat().flatMap((one) =>
      typeof one === "string" || typeof one === "number" ? String(one).split(/, */) : [""]
    );
    if (!parts.some((part) => barePattern.test(part))) continue;
    changes[name] = parts.map((part) => barePattern.test(part) ? `${part}s` : part).join();
  }
  // Such a merge replaced the value.
  if (!given.upsert && message.includes("a merge patch must be a JSON object")) changes.op = "set";
  return Object.keys(changes).length === 0 ? undefined : { ...given, ...changes };
}
