/**
 * Decides from the records of earlier attempts (`legacy_records.ts`) how the operations on each key of a batch are
 * numbered. What they leave undecided follows from this node's settings.
 *
 * @module
 */
import { runSteps, StepMeter, type Steps } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { numberedOperation, type RequestIdentity } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { isEnqueue } from "../queues/queue_enqueue.ts";
import { namedKeyOf, withFirstKey } from "./batch_identity.ts";
import {
  type Asked,
  type Given,
  isOperation,
  type KeyedBatch,
  type Numbering,
} from "./batch_items.ts";
import type { LegacyRecords, Scope } from "./legacy_records.ts";
import { parsedSizeOf } from "./mutations.ts";

/** A numbering in which the operation has a record, the numbering by position, or why it must not run. */
export type Verdict = Numbering | "position" | "uncertain" | "unavailable";

/** What is known about a batch before it runs. */
export interface Survey {
  /** The key of each item's record. */
  readonly keys: readonly string[];
  readonly verdicts: ReadonlyMap<number, Verdict>;
  /** Set if an operation has a record of this very request. */
  readonly isRetry: boolean;
  /** The accepted positions of each undecided key on which another limit would refuse other operations. */
  readonly undeclared: readonly (readonly number[])[];
}

/** Dependencies of {@linkcode surveyBatch}. */
export interface SurveyRequest {
  readonly batch: KeyedBatch;
  readonly byPosition: Numbering;
  /** The numbering of release 0.6.0 with this node's settings. */
  readonly own: Numbering;
  readonly records: LegacyRecords;
}

const leftOut = new RequestError("invalid_request", "The operation is not needed");

/**
 * Returns whether some node would refuse an item, and accept a later one. Only `--value-size-max` can differ between
 * attempts: an identity includes the token, whose permissions never change.
 */
export function mayShift(items: readonly Given[]): boolean {
  return items.some((one, at) => at > 0 && sizeOf(items[at - 1]) > sizeOf(one));
}

/** Returns whether a batch without refusals has no earlier attempt, and no key that needs a declaration. */
export async function needsNoSurvey(
  exchange: Exchange,
  { batch, records }: Pick<SurveyRequest, "batch" | "records">,
): Promise<boolean> {
  const { given, asked } = batch;
  const keys = asked.map((one) => isOperation(one) ? one.key : "");
  const groups = new Set(keys).size === keys.length ? [] : placesByKey(keys);
  if (groups.some((places) => mayShift(places.map((at) => given[at])))) return false;
  return (await records.possibleScopes(await scopesOf(exchange, batch))).length === 0;
}

/** Surveys a batch. It reads records only while the cluster may have some of protocol 19. */
export async function surveyBatch(exchange: Exchange, request: SurveyRequest): Promise<Survey> {
  const { clock, database } = exchange.context;
  const { batch, byPosition, own, records } = request;
  const isAccepted = (at: number): boolean => isOperation(batch.given[at]);
  const names = await runSteps(namesOf(batch), clock);
  const keysIn = (asked: Asked): string[] =>
    names.map((name, at) => keyOf(asked[at], batch) ?? name);
  const keys = keysIn(batch.asked);
  const verdicts = new Map<number, Verdict>();
  if (database.hasLegacyBatches !== true) {
    // The record of an operation that this node refuses would pass for that of the next one on its key.
    for (const places of placesByKey(keys).filter((places) => !places.every(isAccepted))) {
      for (const at of places) verdicts.set(at, "position");
    }
    return { keys, verdicts, isRetry: false, undeclared: [] };
  }

  const recorded = new Set<number>();
  const postponed = new Set<number>();
  let isOwn = true;
  for (const scope of await records.possibleScopes(await scopesOf(exchange, batch, own))) {
    const asked = isSame(scope.request, batch.request)
      ? batch.asked
      : await batch.plan(scope.request);
    const scopeKeys = keysIn(asked);
    await records.probe(scopeKeys);
    const isHidden = (at: number): boolean => records.isUnavailable(scopeKeys[at]);
    const inScope = [...keys.keys()].slice(scope.first);
    for (const at of inScope) if (isHidden(at)) postponed.add(at);
    if (isHidden(scope.first)) {
      // If an attempt has accepted any other item, it has accepted the smallest.
      const [at] = inScope.filter((at) => isAccepted(at) && !isHidden(at))
        .sort((left, right) => sizeOf(batch.given[left]) - sizeOf(batch.given[right]));
      if (at === undefined || !await records.hasRun(scope, { at, key: scopeKeys[at] })) continue;
    }
    const { numbers, searchedCount } = await records.attemptIn(scope, scopeKeys);
    let hiddenBytesMin = Infinity;
    for (const at of inScope.toReversed()) {
      const sizeBytes = sizeOf(batch.given[at]);
      if (isHidden(at)) hiddenBytesMin = Math.min(hiddenBytesMin, sizeBytes);
      // If the attempt has refused it, its new record would hide that of the unavailable item from the next search.
      if (isAccepted(at) && !numbers.has(at) && sizeBytes > hiddenBytesMin) postponed.add(at);
    }
    if (inScope.some(isHidden)) {
      for (let at = searchedCount; at < keys.length; at++) postponed.add(at);
    }
    const found = await asPlannedThen({ asked, request: scope.request, numbers }, batch);
    let isForeign = false;
    for (const places of placesByKey(scopeKeys)) {
      if (isHidden(places[0]) || !places.some((at) => numbers.has(at))) continue;
      const verdict = await verdictOn(places, {
        ...request,
        found,
        key: scopeKeys[places[0]],
      });
      isOwn &&= explains(own, places, found);
      isForeign ||= ![byPosition, own].some((one) => explains(one, places, found));
      for (const at of places) {
        if (numbers.has(at)) recorded.add(at);
        if (verdict !== undefined && verdicts.get(at) !== "uncertain") verdicts.set(at, verdict);
      }
    }
    for (let at = searchedCount; isForeign && at < keys.length; at++) {
      if (!postponed.has(at)) verdicts.set(at, "uncertain");
    }
  }
  const groups = placesByKey(keys);
  if ([...verdicts.values()].includes("uncertain")) {
    // The record of a new operation could hide those of the earlier attempt from the next search.
    for (const places of groups) {
      if (places.every((at) => typeof verdicts.get(at) === "object")) continue;
      for (const at of places) verdicts.set(at, "uncertain");
    }
  }
  // After an attempt with another limit, a third numbering would also hide records.
  for (const places of isOwn ? [] : groups) {
    const firstMoved = places.findIndex((at) => own.numbers.get(at) !== at);
    if (firstMoved < places.filter((at) => recorded.has(at)).length) continue;
    for (const at of places) verdicts.getOrInsert(at, "position");
  }
  const isPostponed = (at: number): boolean => postponed.has(at) || records.isUnavailable(keys[at]);
  const shifting = groups.filter((places) =>
    !places.some((at) => verdicts.has(at)) && places.some(isAccepted) &&
    mayShift(places.map((at) => batch.given[at]))
  );
  const declared = await records.areDeclared(shifting.map(([at]) => keys[at]));
  for (const at of shifting.filter((_, index) => declared[index]).flat()) {
    verdicts.set(at, "position");
  }
  for (const at of groups.filter((places) => places.some(isPostponed)).flat()) {
    verdicts.set(at, "unavailable");
  }
  const undeclared = shifting.filter((_, index) => !declared[index]).map((all) =>
    all.filter(isAccepted)
  );
  return { keys, verdicts, isRetry: recorded.size > 0, undeclared };
}

/** Plans the jobs again without the items that an attempt has refused, because their IDs depend on the others. */
async function asPlannedThen(found: Numbering, batch: KeyedBatch): Promise<Numbering> {
  const { given } = batch;
  const { request, numbers } = found;
  if (numbers.entries().every(([at, number]) => at === number)) return found;
  const acceptedBytesMax = Math.max(...numbers.keys().map((at) => sizeOf(given[at])));
  const some = given.map((one) => sizeOf(one) > acceptedBytesMax ? leftOut : one);
  return { request, numbers, asked: await batch.plan(request, some) };
}

/** Decides a key that has records. @param places The positions of all items on it. */
async function verdictOn(
  places: readonly number[],
  request: SurveyRequest & {
    readonly found: Numbering;
    readonly key: string;
  },
): Promise<Verdict | undefined> {
  const { batch, byPosition, own, found, key, records } = request;
  const hasRecord = (at: number): boolean => found.numbers.has(at);
  const accepted = places.filter((at) => isOperation(batch.given[at]));
  if (places.every(hasRecord)) return found;
  const [isDeclared] = await records.areDeclared([key]);
  if (isDeclared) return "position";
  const mayShiftAmong = (some: readonly number[]): boolean =>
    mayShift(some.map((at) => batch.given[at]));
  if (explains(own, places, found)) {
    // The missing records are those of the last operations, unless a lower limit has refused earlier ones.
    const isWhole = numbersOf(places, found).length === numbersOf(places, own).length;
    if (isWhole || !mayShiftAmong(accepted)) return undefined;
  }
  if (!hasRecord(places[places.length - 1]) && mayShiftAmong(places)) return "uncertain";
  if (accepted.every(hasRecord)) return found;
  return explains(byPosition, places, found) ? "position" : "uncertain";
}

/** Returns whether the records on a key can be the first ones that a numbering gives it. */
function explains(numbering: Numbering, places: readonly number[], found: Numbering): boolean {
  const owners = places.filter((at) => numbering.numbers.has(at));
  return isSame(found.request, numbering.request) &&
    places.filter((at) => found.numbers.has(at)).every((at, index) =>
      owners[index] >= at && numbering.numbers.get(owners[index]) === found.numbers.get(at)
    );
}

/** Returns the scopes of the items that are the first accepted one under some limit. */
async function scopesOf(
  exchange: Exchange,
  batch: KeyedBatch,
  own?: Numbering,
): Promise<Scope[]> {
  const { given } = batch;
  const { clock } = exchange.context;
  const meter = new StepMeter();
  const scopes = new Map<string, Scope>();
  let smallestBytes = Infinity;
  for (const [first, one] of given.entries()) {
    const isAlwaysRefused = one instanceof RequestError && one.code !== "value_too_large" &&
      own?.numbers.has(first) === false;
    if (isAlwaysRefused) continue;
    const sizeBytes = sizeOf(one);
    if (sizeBytes >= smallestBytes && smallestBytes < Infinity) continue;
    smallestBytes = sizeBytes;
    const key = await runSteps(namedKeyOf(batch.body, first), clock);
    const request = await runSteps(
      withFirstKey(exchange, { request: batch.request, key }),
      clock,
    );
    // The record of an enqueue has a key that depends on the identity.
    const asked = isEnqueue(one) && !isSame(request, batch.request)
      ? await batch.plan(request, given.map((other) => other === one ? one : leftOut))
      : batch.asked;
    const firstKey = keyOf(asked[first], batch) ?? key;
    scopes.getOrInsert(firstKey, { first, request, firstKey });
    if (meter.isDue(key.length)) await clock.yield();
  }
  return [...scopes.values()];
}

/** A refused item counts as the largest, since its size may be unknown. */
function sizeOf(one: Given): number {
  if (one instanceof RequestError) return Infinity;
  return (isEnqueue(one) ? one.storedSizeBytes : undefined) ?? parsedSizeOf(one);
}

function* namesOf({ body }: KeyedBatch): Steps<string[]> {
  const meter = new StepMeter();
  const names: string[] = [];
  for (const at of body.items.keys()) {
    names.push(yield* namedKeyOf(body, at));
    if (meter.isDue()) yield;
  }
  return names;
}

function keyOf(one: Asked[number], { request }: KeyedBatch): string | undefined {
  return isOperation(one) ? numberedOperation(one, request, 0).key : undefined;
}

function placesByKey(keys: readonly string[]): number[][] {
  return [...Map.groupBy(keys.keys(), (at) => keys[at]).values()];
}

function numbersOf(places: readonly number[], { numbers }: Numbering): number[] {
  return places.flatMap((at) => numbers.get(at) ?? []);
}

function isSame(left: RequestIdentity, right: RequestIdentity): boolean {
  return left.id.every((byte, at) => byte === right.id[at]);
}
