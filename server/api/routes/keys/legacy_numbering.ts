/**
 * Runs a batch with an `Idempotency-Key` whose operations release 0.6.0 numbers differently. That release leaves out
 * those that it refuses before it takes the first key and counts positions.
 *
 * @module
 */
import { mapInSteps, runSteps, type Steps } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { valueSizeBytesDefault } from "../../../node/defaults.ts";
import {
  type BatchOperationResult,
  type NumberedOperation,
  numberedOperation,
} from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { namedKeyOf, withFirstKey } from "./batch_identity.ts";
import {
  type Asked,
  type Given,
  isOperation,
  type KeyedBatch,
  type Numbering,
} from "./batch_items.ts";
import { LegacyRecords } from "./legacy_records.ts";
import { needsNoSurvey, surveyBatch } from "./legacy_survey.ts";
import { parsedSizeOf } from "./mutations.ts";

const uncertain: BatchOperationResult = {
  kind: "failed",
  error: new RequestError(
    "outcome_unknown",
    "An earlier attempt with this Idempotency-Key may have applied the operation, perhaps under another " +
      "--value-size-max; read the key before you repeat the operation in a new request",
  ),
};
const unavailable: BatchOperationResult = {
  kind: "failed",
  error: new RequestError("no_leader", "Cannot look up earlier attempts; retry the batch"),
};
/** An unavailable shard must leave time for the operations on the others. */
const firstTimeShare = 1 / 4;
const declarationCountAtOnce = 128;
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
  const { request } = batch;
  const accepted = [...batch.given.keys()].filter((at) => isOperation(batch.given[at]));
  if (accepted.length === 0) return { asked: batch.asked, results: [] };
  const records = new LegacyRecords(exchange, { request, timeShare: firstTimeShare });
  if (!batch.given.some(mayBeRefused) && await needsNoSurvey(exchange, { batch, records })) {
    const { asked } = batch;
    return { asked, results: await batch.run({ operations: asked.filter(isOperation), request }) };
  }
  const numberings = await numberingsOf(exchange, batch);
  const results = new Map<number, BatchOperationResult>();
  const run = { batch, numberings, asked: [...batch.asked], results };
  await surveyAndRun(exchange, { ...run, records, accepted });
  const rest = accepted.filter((at) => results.get(at) === unavailable);
  if (rest.length > 0) {
    const records = new LegacyRecords(exchange, { request, timeShare: 1 });
    await surveyAndRun(exchange, { ...run, records, accepted: rest });
  }
  return { asked: run.asked, results: accepted.flatMap((at) => results.get(at) ?? []) };
}

/** One pass over some operations of a batch. */
interface Pass {
  readonly batch: KeyedBatch;
  readonly numberings: readonly Numbering[];
  readonly records: LegacyRecords;
  /** The positions of the operations to run. */
  readonly accepted: readonly number[];
  /** The pass stores each operation as it has run, and its result. */
  readonly asked: Asked[number][];
  readonly results: Map<number, BatchOperationResult>;
}

async function surveyAndRun(exchange: Exchange, pass: Pass): Promise<void> {
  const { database } = exchange.context;
  const { batch, numberings, records, accepted, asked, results } = pass;
  const [byPosition, own] = numberings;
  const { keys, verdicts, isRetry, undeclared } = await surveyBatch(exchange, {
    batch,
    byPosition,
    own,
    records,
  });

  const chosen = new Map<number, Numbering | "uncertain" | undefined>();
  const groups = Map.groupBy(accepted, (at) => verdicts.get(at));
  await Promise.all(
    groups.entries().map(async ([verdict, places]) => {
      if (verdict === "unavailable") return;
      if (verdict === "uncertain" || verdict === "position") {
        for (const at of places) chosen.set(at, verdict === "position" ? byPosition : verdict);
        return;
      }
      const candidates = verdict === undefined ? numberings : [byPosition, verdict];
      const [current, ...legacy] = candidates.map((one) => places.map((at) => numbered(one, at)));
      const choices = await database.chooseNumberings(
        [current.filter((one) => one !== undefined), ...legacy],
        { deadlineMs: records.deadlineMs },
      );
      for (const [index, choice] of choices.entries()) {
        chosen.set(places[index], choice === undefined ? undefined : candidates[choice]);
      }
    }),
  );
  const declare = async (places: readonly number[]): Promise<void> => {
    const [key, numbering] = [keys[places[0]], chosen.get(places[0])];
    if (typeof numbering !== "object") return;
    const isByPosition = places.every((at) => numbering.numbers.get(at) === at);
    if (await records.declare(key, isByPosition ? 0 : places.length)) return;
    for (const at of places) chosen.set(at, "uncertain");
  };
  for (let start = 0; start < undeclared.length; start += declarationCountAtOnce) {
    await Promise.all(undeclared.slice(start, start + declarationCountAtOnce).map(declare));
  }

  for (const [numbering, places] of Map.groupBy(accepted, (at) => chosen.get(at))) {
    if (typeof numbering !== "object") {
      for (const at of places) results.set(at, numbering === "uncertain" ? uncertain : unavailable);
      continue;
    }
    const found = await batch.run({
      operations: places.map((at) => asked[at] = numbering.asked[at]).filter(isOperation),
      request: numbering.request,
      positions: places.flatMap((at) => numbering.numbers.get(at) ?? []),
    });
    if (!isRetry && places[0] === accepted[0] && found.every(isMismatch)) {
      for (const at of accepted) results.set(at, found[0]);
      return;
    }
    // A marker shows that the key has another numbering, so its other results may be those of neighbors.
    const marked = new Set(
      places.filter((_, index) => isMismatch(found[index])).map((at) => keys[at]),
    );
    for (const [index, at] of places.entries()) {
      results.set(at, marked.has(keys[at]) ? uncertain : found[index]);
    }
  }
}

function numbered(
  { asked, request, numbers }: Numbering,
  at: number,
): NumberedOperation | undefined {
  const [operation, number] = [asked[at], numbers.get(at)];
  const isCounted = isOperation(operation) && number !== undefined;
  return isCounted ? numberedOperation(operation, request, number) : undefined;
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
    const key = await runSteps(namedKeyOf(body, counted[0]), clock);
    const request = await runSteps(withFirstKey(exchange, { request: batch.request, key }), clock);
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
