/**
 * The life of a queue item. Each step is a transaction that renames its key:
 *
 * ```
 * take         ─▶ due again once the lease and the backoff are over
 * last take    ─▶ QUEUE/dead/…, due once the lease is over: nothing has to run when it expires
 * extend       ─▶ due later
 * release      ─▶ due after the backoff; QUEUE/dead/… after the last attempt
 * acknowledge  ─▶ deleted
 * redrive      ─▶ from QUEUE/dead/… to QUEUE/…, with all its attempts
 * ```
 *
 * An ID is the key without `QUEUE/`, so a worker's ID is gone once another worker has the item. Every step checks
 * that the old key is unchanged and the new one is free.
 *
 * A leased item is due at an even version and a released one at an odd version. Only the statistics rely on that.
 *
 * @module
 */
import type {
  CommandResult,
  Mutation,
  NewValue,
  RequestIdentity,
  StoredEntry,
} from "../../node/mod.ts";
import { submit } from "../../access/gate.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import type { QueueCounts } from "../../telemetry/queue_counts.ts";
import { queueReasonLengthMax, timeoutMsDefault } from "../../wire/limits.ts";
import {
  deadFolder,
  type ItemName,
  itemName,
  type ItemTerms,
  openItem,
  parseItemName,
  pausesOf,
  storedItem,
  termsDefault,
  termsOf,
} from "../../wire/queue_item.ts";
import { versionNever } from "../../wire/times.ts";
import { refusalOf } from "./commands.ts";
import { itemsOf, keyAfter, leaseEnd, presentVersion } from "./queue_time.ts";

/** An item as it was read. */
export interface Item extends ItemName {
  readonly entry: StoredEntry;
  /** Its position among the items that are leased together. They keep that order if their leases expire. */
  readonly place?: number;
}

/** An item that a worker has for some time. */
export interface TakenItem {
  /** Names it for as long as nobody else has it. */
  readonly id: string;
  readonly value: NewValue;
  /** Version at which the worker got it. */
  readonly version: number;
  readonly tryCount: number;
  /** Version from which on another worker may get it. */
  readonly until: number;
  readonly reason: string | undefined;
}

/** An item that a worker names in a request. */
export interface HeldItem {
  readonly prefix: string;
  readonly id: string;
  readonly request: RequestIdentity | undefined;
}

/** Where an item goes, and the version that its worker is told. */
interface Move {
  readonly due: number;
  readonly isDead: boolean;
  readonly value: NewValue;
  readonly told: number;
  /** Keys that get the bare value instead of the dead-letter queue. */
  readonly undelivered?: readonly string[];
}

type Opened = ReturnType<typeof openItem>;
type Committed = Extract<CommandResult, { outcome: "committed" }>;

/** Leases an item. Returns undefined if another node was faster, or the item had no attempt left. */
export async function leaseItem(
  exchange: Exchange,
  { entry, serial, due: dueBefore, tryCount: before, place = 0 }: Item,
  { prefix, now, until, canFile, counts }: {
    readonly prefix: string;
    readonly now: number;
    readonly until: number;
    readonly canFile: boolean;
    readonly counts: QueueCounts;
  },
): Promise<TakenItem | undefined> {
  const opened = openItem(entry);
  const { value, terms } = opened;
  const pausesMs = pausesOf(terms);
  if (before > pausesMs.length) {
    const move = deadMove(exchange, opened, now);
    await rename(exchange, entry, { ...move, key: prefix + idOf(move, { serial, tryCount: 0 }) });
    return undefined;
  }
  const tryCount = before + 1;
  const isLast = before === pausesMs.length;
  // The keys for undelivered messages must get nothing before the lease is over.
  const isDead = isLast && canFile && terms.undelivered.length === 0;
  const due = until + (pausesMs[before] ?? 0) * 1_000;
  const id = idOf({ due: leaseDue(due) + 2 * place, isDead }, { serial, tryCount });
  const stored = isDead ? fitted(exchange, value, deadTerms(terms)) : bare(entry);
  const result = await rename(exchange, entry, { key: prefix + id, value: stored });
  if (result === undefined) return undefined;
  counts.takeCount++;
  if (before > 0) counts.retakeCount++;
  if (isLast) counts.lastAttemptCount++;
  counts.waitMs += (now - dueBefore) / 1_000;
  return { id, value, version: result.version, tryCount, until, reason: terms.reason };
}

/** Extends a lease, which changes the ID. Returns undefined if the item is not the worker's any more. */
export async function extendItem(
  exchange: Exchange,
  held: HeldItem,
  heldMicros: number,
): Promise<Pick<TakenItem, "id" | "version" | "until"> | undefined> {
  const moved = await moveHeld(exchange, held, ({ entry, tryCount }, now) => {
    const until = leaseEnd(exchange.context.database, { version: now, heldMicros });
    const due = until + (pausesOf(openItem(entry).terms)[tryCount - 1] ?? 0) * 1_000;
    const isDead = held.id.startsWith(deadFolder);
    return { due: leaseDue(due), isDead, value: bare(entry), told: until };
  });
  return moved && { id: moved.id, version: moved.version, until: moved.told };
}

/** Ends an attempt as failed. Returns undefined if the item is not the worker's any more. */
export async function releaseItem(
  exchange: Exchange,
  held: HeldItem,
  release: { readonly reason?: string; readonly delayMs?: number; readonly isDead?: boolean },
): Promise<{ readonly id: string; readonly version: number; readonly due: number } | undefined> {
  const moved = await moveHeld(exchange, held, ({ entry, tryCount }, now) => {
    const { value, terms: before } = openItem(entry);
    const terms = { ...before, reason: release.reason?.slice(0, queueReasonLengthMax) };
    const pausesMs = pausesOf(terms);
    if (release.isDead || tryCount > pausesMs.length || held.id.startsWith(deadFolder)) {
      return deadMove(exchange, { value, terms }, now);
    }
    const heldMicros = (release.delayMs ?? pausesMs[tryCount - 1] ?? 0) * 1_000;
    const { database } = exchange.context;
    // Without a delay, the item must be due for the next read, whose version may lie behind the time too.
    const due = releaseDue(heldMicros > 0 ? leaseEnd(database, { version: now, heldMicros }) : now);
    return { due, isDead: false, value: fitted(exchange, value, terms), told: due };
  });
  return moved && { id: moved.id, version: moved.version, due: moved.told };
}

/** Moves the oldest dead items, or the one with an ID, to the end of their queue. */
export async function redriveItems(
  exchange: Exchange,
  prefix: string,
  { limit, id, before = Infinity, counts }: {
    readonly limit: number;
    readonly id?: string;
    readonly before?: number;
    readonly counts: QueueCounts;
  },
): Promise<{ readonly count: number; readonly hasMore: boolean; readonly before: number }> {
  const { deadlineMs, context: { database } } = exchange;
  const dead = prefix + deadFolder;
  const now = await presentVersion(database, { prefix, deadlineMs });
  const dueMax = Math.min(before, now);
  const key = id === undefined ? undefined : (id.startsWith(deadFolder) ? prefix : dead) + id;
  // Items that are due later are leased.
  const range = key === undefined
    ? { start: itemsOf(dead).start, end: keyAfter(dead, dueMax) }
    : { start: key, end: `${key}\0` };
  const { entries, hasMore } = await database.scan(range, { deadlineMs, limit });
  const results = await Promise.allSettled(entries.map(async (entry, at) => {
    const name = parseItemName(entry.key.slice(dead.length));
    if (name === undefined || name.due > dueMax) return false;
    const { value, terms: { retry } } = openItem(entry);
    const due = now - entries.length + at + 1;
    const key = prefix + itemName({ ...name, due, tryCount: 0 });
    const stored = fitted(exchange, value, termsOf(retry));
    const result = await rename(exchange, entry, { key, value: stored });
    if (result !== undefined) exchange.sawVersion(result.version, key);
    return result !== undefined;
  }));
  const count = results.filter((one) => one.status === "fulfilled" && one.value).length;
  counts.redriveCount += count;
  const failure = results.find((one) => one.status === "rejected");
  if (failure !== undefined && count === 0) throw failure.reason;
  // A page of other keys would be returned for ever.
  const hasItems = entries.some(({ key }) => parseItemName(key.slice(dead.length)) !== undefined);
  return { count, hasMore: hasItems && (hasMore || failure !== undefined), before: dueMax };
}

/**
 * Renames the item that a worker names. A retry with the same `Idempotency-Key` no longer finds that key, so the
 * remembered result carries the numbers of the response.
 */
async function moveHeld(
  exchange: Exchange,
  { prefix, id, request }: HeldItem,
  plan: (item: Item, now: number) => Move,
): Promise<{ readonly id: string; readonly version: number; readonly told: number } | undefined> {
  const { clock, database } = exchange.context;
  const isFiled = id.startsWith(deadFolder);
  const name = parseItemName(isFiled ? id.slice(deadFolder.length) : id);
  if (name === undefined || (isFiled && name.tryCount > 0)) return undefined;
  const key = prefix + id;
  const deadlineMs = clock.monotonicMs() + timeoutMsDefault;
  const { value: found } = await database.get(key, { deadlineMs });
  let result: Committed | undefined;
  let numbers: readonly number[] = [];
  if (found !== undefined) {
    const entry = { ...found, key };
    const move = plan({ ...name, entry }, await presentVersion(database, { prefix, deadlineMs }));
    // The same lease again must still change the name.
    const due = idOf(move, name) === id ? move.due + 2 : move.due;
    numbers = [due, Number(move.isDead), move.told];
    const target = { ...move, key: prefix + idOf({ ...move, due }, name) };
    result = await rename(exchange, entry, { ...target, request, numbers });
  } else if (request !== undefined) {
    const gone = { key, version: versionNever };
    result = await runRename(exchange, gone, { sets: [], request }).then((result) =>
      committedOf(result, key)
    );
  }
  if (result === undefined) return undefined;
  const [due, isDead, told] = result.numbers?.map(Number) ?? numbers;
  return { id: idOf({ due, isDead: isDead === 1 }, name), version: result.version, told };
}

function idOf(
  { due, isDead }: Pick<Move, "due" | "isDead">,
  { serial, tryCount }: Omit<ItemName, "due">,
): string {
  return isDead
    ? deadFolder + itemName({ due, serial, tryCount: 0 })
    : itemName({ due, serial, tryCount });
}

function leaseDue(version: number): number {
  return version + version % 2;
}

/** Rounds down, so that an item released without a delay is available at once. */
function releaseDue(version: number): number {
  return version - 1 + version % 2;
}

function deadMove(exchange: Exchange, { value, terms }: Opened, now: number): Move {
  const { undelivered } = terms;
  const isAllowed = undelivered.every((key) => exchange.caller.rights.has("write", key));
  return {
    due: now,
    isDead: true,
    value: fitted(exchange, value, deadTerms(terms)),
    told: now,
    undelivered: isAllowed ? undelivered : [],
  };
}

function deadTerms({ retry, reason }: ItemTerms): ItemTerms {
  return { ...termsDefault, retry, reason, isDead: true };
}

/** Returns an item with as much of its terms as the size limit allows. One that is too large would block its queue. */
function fitted({ context: { config } }: Exchange, value: NewValue, terms: ItemTerms): NewValue {
  for (const kept of [terms, { ...terms, reason: undefined }]) {
    const stored = storedItem(value, kept);
    if (stored.bytes.length <= config.valueSizeBytesMax) return stored;
  }
  return value;
}

function bare({ bytes, contentType }: NewValue): NewValue {
  return { bytes, contentType };
}

interface Renaming {
  readonly request?: RequestIdentity;
  /** Remembered with the request. */
  readonly numbers?: readonly number[];
}

/** Returns undefined if the item has changed since it was read, or the new key is in use. */
async function rename(
  exchange: Exchange,
  entry: StoredEntry,
  { key, value, undelivered = [], ...renaming }:
    & Renaming
    & Pick<Move, "value" | "undelivered">
    & { readonly key: string },
): Promise<Committed | undefined> {
  let { request } = renaming;
  if (undelivered.length > 0) {
    const sets = undelivered.map((key) => ({ key, value: openItem(entry).value }));
    const result = await runRename(exchange, entry, { ...renaming, sets });
    const isRefused = result.outcome === "not_unique" || result.outcome === "refused";
    // A refused item goes to the dead-letter queue, or it would block its queue for ever.
    if (!isRefused) return committedOf(result, entry.key);
    // The request may be remembered with that refusal.
    request = undefined;
  }
  const options = { ...renaming, request, sets: [{ key, value }], freeKey: key };
  return committedOf(await runRename(exchange, entry, options), entry.key);
}

function runRename(
  exchange: Exchange,
  { key, version }: Pick<StoredEntry, "key" | "version">,
  { sets, freeKey, request, numbers = [] }: Renaming & {
    readonly sets: readonly { readonly key: string; readonly value: NewValue }[];
    readonly freeKey?: string;
  },
): Promise<CommandResult> {
  const removal = { op: "delete", key } as const;
  const mutations: Mutation[] = [removal];
  for (const operand of request === undefined ? [] : numbers) {
    mutations.push({ op: "max", key, operand }, removal);
  }
  for (const { key, value } of sets) mutations.push({ op: "set", key, value });
  const checks = [
    { key, version },
    ...freeKey === undefined ? [] : [{ key: freeKey, version: null }],
  ];
  const deadlineMs = exchange.context.clock.monotonicMs() + timeoutMsDefault;
  const command = { kind: "transaction", checks, mutations, reads: [] } as const;
  return submit(exchange, command, { deadlineMs, request, isMove: true });
}

function committedOf(result: CommandResult, key: string): Committed | undefined {
  if (result.outcome === "check_failed") return undefined;
  if (result.outcome !== "committed") throw refusalOf(result, { key });
  return result;
}
