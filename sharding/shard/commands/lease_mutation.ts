/**
 * The mutation `lease`: every change of a client lease is a part of a transaction. Clients never send it; the
 * proposer (`leases/attachment.ts`) and the shard's leader (`leases/keeper.ts`) do.
 *
 * | action     | key             | effect                                                    |
 * | ---------- | --------------- | --------------------------------------------------------- |
 * | `grant`    | that of a lease | creates the record                                        |
 * | `grant_id` | that of a lease | creates the record of a given ID, unless it exists        |
 * | `expect`   | that of a lease | fails unless the record has the version in its condition  |
 * | `attach`   | that of a lease | adds members, if the lease is open and the token may      |
 * | `detach`   | that of a lease | removes members; checks prove that they are not attached  |
 * | `close`    | that of a lease | ends the lease for clients, and so fixes its members      |
 * | `end`      | that of a lease | removes a closed lease with its members                   |
 * | `release`  | a user key      | deletes the key if it is attached to the lease            |
 * | `require`  | a user key      | the condition of a put that became a transaction          |
 * | `collapse` | a user key      | collapses its index entries if the lease has it           |
 *
 * The **key of a lease** (`leaseKeyOf`) has no value. It only routes and locks.
 *
 * ```
 * after the key:  u8 action, + 128 with a limit | varint length, lease | varint length, UTF-8 token | varint TTL in ms
 *                 | varint count: varint length, key | attach: varint KiB for each key
 *                 | grant, grant_id: varint length, UTF-8 tenant | require, expect: condition
 *                 | with a limit (since peer protocol 20): varint most leases | u8 1 if tenants share a reserve
 * ```
 *
 * @module
 */
import {
  ByteReader,
  type ByteWriter,
  fitsReserve,
  type Steps,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import { leaseKeyOf } from "../../../storage/mod.ts";
import { isLinked, type LinkSettings } from "../conflicts/settings.ts";
import type { CommandResult, LeaseRefusal } from "../model/command_result.ts";
import { entriesOf } from "../model/cursor_entries.ts";
import type { Declaration } from "../model/declarations.ts";
import {
  closedLeaseRecord,
  decodeLeaseRecord,
  encodeLeaseRecord,
  encodeMember,
  keyOfMember,
  leaseIdOf,
  leaseLimits,
  leaseOfEntry,
  type LeaseRecord,
  type LeaseWrite,
  mayUseLease,
  memberEntryOf,
  memberRangeOf,
  recordEntryOf,
} from "../model/lease.ts";
import { leaseOf } from "../model/value.ts";
import type { Commit } from "./commit.ts";
import { liveTreeKeys, noKeys, skippedPerStep } from "./footprint.ts";
import { type Condition, decodeCondition, encodeCondition, isMet, unmetCondition } from "./kind.ts";
import type { LeaseUse } from "./lease_tally.ts";

// On disk: the place in the list is the code; never renumber.
const actions = [
  "grant",
  "attach",
  "detach",
  "close",
  "end",
  "release",
  "require",
  "collapse",
  "grant_id",
  "expect",
] as const;

const flagLimit = 0x80;

/** The number of leases at which a shard refuses a grant. */
export interface GrantLimit {
  readonly countMax: number;
  /** Set if there are several tenants, which then have a reserve beyond the limit. */
  readonly isShared: boolean;
}

/** One change of a lease. A transaction changes the record of a lease at most once. */
export interface LeaseMutation {
  readonly op: "lease";
  readonly key: string;
  readonly action: typeof actions[number];
  /** The ID. Of `grant`, its digits that select the shard. */
  readonly lease: string;
  /** Of the grants and `attach`. */
  readonly token?: string;
  /** Of the grants. */
  readonly ttlMs?: number;
  /** Of the grants. */
  readonly tenant?: string;
  /** Of the grants, from peer protocol 20 on. */
  readonly limit?: GrantLimit;
  /** Of `attach` and `detach`, each once. */
  readonly keys?: readonly string[];
  /** Of `attach`: the size of the value of each key. */
  readonly sizesKib?: readonly number[];
  /** Of `require` and `expect`. */
  readonly condition?: Condition;
}

/** What the mutations of a transaction have done so far. */
export interface LeaseEffects {
  readonly overlay: Map<string, Uint8Array | undefined>;
  /** By the key of the lease. */
  readonly leases: Map<string, LeaseWrite[]>;
  /** The keys that `release` has deleted. */
  released?: Set<string>;
  /** The attached keys that `collapse` has named. */
  collapsed?: Set<string>;
}

const noBytes = new Uint8Array(0);

/** Returns a mutation of the record or the members of a lease. */
export function onLease(fields: Omit<LeaseMutation, "op" | "key">): LeaseMutation {
  return { op: "lease", key: leaseKeyOf(fields.lease), ...fields };
}

/** Appends what follows the key. */
export function encodeLeaseMutation(out: ByteWriter, mutation: LeaseMutation): void {
  const { action, lease, token = "", ttlMs = 0, keys = noKeys, condition, limit } = mutation;
  out.u8(actions.indexOf(action) | (limit === undefined ? 0 : flagLimit));
  out.latin1Prefixed(lease);
  out.bytesPrefixed(token === "" ? noBytes : new TextEncoder().encode(token));
  out.varint(ttlMs);
  out.list(keys, (out, key) => out.latin1Prefixed(key));
  if (action === "attach") keys.forEach((_, at) => out.varint(mutation.sizesKib?.[at] ?? 0));
  if (isGrant(action)) out.bytesPrefixed(new TextEncoder().encode(mutation.tenant));
  encodeCondition(out, condition);
  if (limit === undefined) return;
  out.varint(limit.countMax);
  out.u8(limit.isShared ? 1 : 0);
}

/** Reads what follows the key. @throws {MalformedBytesError} */
export function decodeLeaseMutation(reader: ByteReader, key: string): LeaseMutation {
  const code = reader.u8();
  const action = actions.at(code & ~flagLimit);
  if (action === undefined) {
    throw new UnknownFormatError(`A lease has action ${code}, which requires a newer release`);
  }
  const lease = reader.latin1Prefixed();
  const tokenBytes = reader.bytesPrefixed();
  const token = tokenBytes.length === 0 ? "" : new TextDecoder().decode(tokenBytes);
  const ttlMs = reader.varint();
  const keys = reader.list(() => reader.latin1Prefixed());
  const sizesKib = action === "attach" ? keys.map(() => reader.varint()) : undefined;
  const tenant = isGrant(action) ? new TextDecoder().decode(reader.bytesPrefixed()) : undefined;
  const condition = action === "require" || action === "expect"
    ? decodeCondition(reader)
    : undefined;
  const limited = code >= flagLimit &&
    { limit: { countMax: reader.varint(), isShared: reader.u8() === 1 } };
  return {
    op: "lease",
    key,
    action,
    lease,
    token,
    ttlMs,
    tenant,
    keys,
    sizesKib,
    condition,
    ...limited,
  };
}

/** Returns why a shard has no room for another lease of a tenant; undefined if it has. */
export function grantRefusal(
  { countMax: limit, isShared }: GrantLimit,
  use: LeaseUse,
): "too_many_leases" | "share_exceeded" | undefined {
  if (use.usedCount < limit) return undefined;
  if (!isShared) return "too_many_leases";
  return fitsReserve({ limit, ...use }) ? undefined : "share_exceeded";
}

/** Tells whether a mutation only helps to delete keys. A full disk lets it pass. */
export function endsLease({ action }: LeaseMutation): boolean {
  return action === "close" || action === "end" || action === "release" || action === "collapse" ||
    action === "expect";
}

/** Returns the tree keys of records and members that a mutation looks up. */
export function entriesReadBy({ action, lease, keys = noKeys }: LeaseMutation): readonly string[] {
  if (action === "grant" || action === "release" || action === "require" || action === "collapse") {
    return noKeys;
  }
  return [recordEntryOf(lease), ...keys.map((key) => memberEntryOf(lease, key))];
}

/** Adds the effects of a mutation. Returns the answer if the transaction fails. */
export function* evaluateLeaseMutation(
  mutation: LeaseMutation,
  effects: LeaseEffects,
  commit: Commit,
): Steps<CommandResult | undefined> {
  const { key, action, lease } = mutation;
  const { overlay, leases } = effects;
  if (action === "require") return unmetCondition(mutation, commit);
  if (action === "release" || action === "collapse") {
    const current = commit.get(key)?.bytes;
    if (current !== undefined && leaseOf(current) === lease) {
      if (action === "collapse") {
        (effects.collapsed ??= new Set()).add(key);
      } else {
        overlay.set(key, undefined);
        (effects.released ??= new Set()).add(key);
      }
    }
    if (commit.meter.isDue()) yield;
    return undefined;
  }
  const writes = yield* writesOf(mutation, commit);
  if (!Array.isArray(writes)) return writes;
  // Two leases may have one key.
  if (writes.length > 0) leases.set(key, leases.get(key)?.concat(writes) ?? writes);
  return undefined;
}

/** Returns the refusal of a declaration that links a member of a lease in this shard. */
export function* refusalOfLinking(
  declaration: Declaration,
  { store, version, links, meter }: Commit,
): Steps<CommandResult | undefined> {
  if (declaration.action !== "set_links") return undefined;
  const { prefixes }: LinkSettings = JSON.parse(declaration.settings);
  const added = prefixes.filter((prefix) => links?.prefixes.includes(prefix) !== true);
  if (added.length === 0) return undefined;
  const range = { ...memberRangeOf(), version, pauseAfterCount: skippedPerStep };
  for (const member of entriesOf(store, range)) {
    if (member !== undefined) {
      const key = keyOfMember(member.key);
      if (added.some((prefix) => key.startsWith(prefix))) {
        return refused("leased", leaseOfEntry(member.key), key);
      }
    }
    if (member === undefined || meter.isDue()) yield;
  }
  return undefined;
}

function* writesOf(mutation: LeaseMutation, commit: Commit): Steps<LeaseWrite[] | CommandResult> {
  const { action, lease, token = "", ttlMs = 0, tenant = "" } = mutation;
  const { store, version } = commit;
  const entry = recordEntryOf(lease);
  const found = action === "grant" ? undefined : store.get(entry, version);
  if (isGrant(action)) {
    if (found !== undefined) return refused("lease_exists", lease);
    const { limit } = mutation;
    const use = limit && commit.leaseTally && (yield* commit.leaseTally.useOf(tenant, version));
    const reason = limit && use && grantRefusal(limit, use);
    if (reason !== undefined) return { outcome: "refused", reason, key: "" };
    const empty = { memberCount: 0, memberSizeBytes: 0, valueSizeKib: 0 };
    const record = { ttlMs, owner: token, tenant, isClosed: false, ...empty };
    return [recordWrite(action === "grant" ? leaseIdOf(lease, version) : lease, record)];
  }
  if (action === "expect") {
    const { condition } = mutation;
    return condition && isMet(condition, found?.version) ? [] : refused("lease_not_found", lease);
  }
  // Thousands of leases may end at once, so these two do not decode the record.
  if (action === "close") {
    const bytes = found && closedLeaseRecord(found.bytes);
    return bytes === undefined ? [] : [{ entry, bytes }];
  }
  if (action === "end") {
    if (found === undefined) return [];
    const range = { ...memberRangeOf(lease), version };
    const members = yield* liveTreeKeys(store, range, { keyCountMax: Infinity });
    return [entry, ...members].map((one) => ({ entry: one, bytes: undefined }));
  }
  const record = found && decodeLeaseRecord(new ByteReader(found.bytes));
  if (action === "attach") {
    if (record === undefined || record.isClosed) return refused("lease_not_found", lease);
    if (!mayUseLease(record, token)) return refused("lease_not_owned", lease);
    const { links } = commit;
    const linked = links && mutation.keys?.find((key) => isLinked(links, key));
    if (linked !== undefined) return refused("lease_linked", lease, linked);
  }
  return record === undefined ? [] : yield* memberWrites(mutation, record, commit);
}

function* memberWrites(
  { action, lease, keys = noKeys, sizesKib }: LeaseMutation,
  record: LeaseRecord,
  { store, version, meter }: Commit,
): Steps<LeaseWrite[] | CommandResult> {
  const writes: LeaseWrite[] = [];
  let { memberCount, memberSizeBytes, valueSizeKib } = record;
  for (const [at, key] of keys.entries()) {
    const entry = memberEntryOf(lease, key);
    const found = store.get(entry, version);
    const before = found && new ByteReader(found.bytes).varint();
    const after = action === "attach" ? sizesKib?.[at] ?? 0 : undefined;
    if (before !== after) {
      writes.push({ entry, bytes: after === undefined ? undefined : encodeMember(after) });
      const addedCount = Number(after !== undefined) - Number(before !== undefined);
      memberCount += addedCount;
      memberSizeBytes += addedCount * key.length;
      valueSizeKib += (after ?? 0) - (before ?? 0);
    }
    if (meter.isDue()) yield;
  }
  const isFull = memberCount > leaseLimits.keyCountMax ||
    memberSizeBytes > leaseLimits.keySizeBytesMax || valueSizeKib > leaseLimits.valueSizeKibMax;
  if (isFull) return refused("lease_full", lease);
  if (writes.length === 0) return writes;
  return [recordWrite(lease, { ...record, memberCount, memberSizeBytes, valueSizeKib }), ...writes];
}

function isGrant(action: LeaseMutation["action"]): boolean {
  return action === "grant" || action === "grant_id";
}

function recordWrite(id: string, record: LeaseRecord): LeaseWrite {
  return { entry: recordEntryOf(id), bytes: encodeLeaseRecord(record) };
}

function refused(reason: LeaseRefusal, lease: string, key = ""): CommandResult {
  return { outcome: "refused", reason, key, lease };
}
