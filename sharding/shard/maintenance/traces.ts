/**
 * Finds what a tree still stores of the keys that a drop has removed, by reading every key space.
 *
 * Entries after the drop do not count: they belong to the next user of the prefix.
 *
 * @module
 */
import {
  changeSpace,
  claimSpace,
  endOfPrefix,
  type Engine,
  EntryKind,
  expirySpace,
  indexedKeyOf,
  indexSpace,
  linkedKeyOf,
  linkSpace,
  linkSpaces,
  requestSpace,
} from "../../../storage/mod.ts";
import { ownerIn } from "../indexes/claims.ts";
import { decodeChangeRecord } from "../model/change_record.ts";
import { claimantOf, type ClaimNote } from "../model/claim_plan.ts";
import { parseExpiryKey } from "../model/expiry_index.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import { keyOfMember } from "../model/lease.ts";
import { firstKeyOfRequest, resultIn, unpackRecord } from "../model/request_memory.ts";

/** A drop of user keys that is to be erased. */
export interface Erasure {
  readonly prefix: string;
  readonly version: number;
  /** Until this version, a transaction whose first key lies elsewhere may have read the keys. */
  readonly readableUntil: number;
}

/** A kind of entry that can outlast a drop. On the wire between nodes. */
export type TraceKind =
  | "values"
  | "indexEntries"
  | "claims"
  | "expiries"
  | "changeLog"
  | "idempotencyRecords"
  | "leases"
  | "linkRecords"
  /** Replicas that were not searched, or not in their final state. */
  | "shardCopies";

/** A range of tree keys that has traces. */
export interface Trace {
  readonly kind: TraceKind;
  readonly start: string;
  readonly end: string;
}

type Tree = Pick<Engine, "walkStored">;

interface Entry {
  readonly key: string;
  readonly version: number;
  readonly kind: EntryKind;
  readonly value: Uint8Array;
}

/** @throws {StorageError} */
export async function findTraces(tree: Tree, erasure: Erasure): Promise<Trace[]> {
  const isErased = (key: string): boolean => key.startsWith(erasure.prefix);
  const isMember = (key: string): boolean =>
    key.startsWith(linkSpaces.leaseMember) && isErased(keyOfMember(key));
  const searches: readonly [TraceKind, string, (entry: Entry) => boolean][] = [
    ["values", treeKeyOf(erasure.prefix), () => true],
    ["indexEntries", indexSpace, ({ key }) => isErased(indexedKeyOf(key))],
    ["claims", claimSpace, (entry) => isErased(ownerOf(entry))],
    ["expiries", expirySpace, ({ key }) => isErased(parseExpiryKey(key).key)],
    ["leases", linkSpaces.leaseMember, ({ key }) => isMember(key)],
    ["linkRecords", linkSpace, ({ key }) => isErased(linkedKeyOf(key))],
    ["idempotencyRecords", requestSpace, (entry) => isRecordOf(entry, erasure)],
    [
      "changeLog",
      changeSpace,
      ({ kind, value }) =>
        kind === EntryKind.value &&
        decodeChangeRecord(value).some(({ version, changes }) =>
          version <= erasure.version &&
          changes.some(({ key, entry = "" }) => isErased(key) || isMember(entry))
        ),
    ],
  ];
  const traces: Trace[] = [];
  for (const [kind, start, isTrace] of searches) {
    // Records pack several commits, and have the version of the last.
    const isPacked = kind === "changeLog" || kind === "idempotencyRecords";
    await walk(tree, start, (entry) => {
      if ((entry.version > erasure.version && !isPacked) || !isTrace(entry)) return true;
      traces.push({ kind, start, end: endOfPrefix(start) });
      return false;
    });
  }
  return traces;
}

/** Returns notes that release the claims of the erased keys. @throws {StorageError} */
export async function findClaims(
  tree: Tree,
  { prefix, countMax }: { readonly prefix: string; readonly countMax: number },
): Promise<ClaimNote[]> {
  const notes: ClaimNote[] = [];
  let lastKey = "";
  await walk(tree, claimSpace, (entry) => {
    const owner = entry.key === lastKey ? "" : ownerOf(entry);
    lastKey = entry.key;
    if (!owner.startsWith(prefix)) return true;
    const name = entry.key.slice(claimSpace.length);
    return notes.push({ role: "owner", name, claimant: claimantOf(owner) }) < countMax;
  });
  return notes;
}

function walk(tree: Tree, start: string, visit: (entry: Entry) => boolean): Promise<void> {
  return tree.walkStored({
    start,
    end: endOfPrefix(start),
    visit: ({ key, version, kind, source, valueStart, valueEnd }) =>
      visit({ key, version, kind, value: source.subarray(valueStart, valueEnd) }),
  });
}

function ownerOf({ kind, version, value }: Entry): string {
  return kind === EntryKind.value ? ownerIn({ version, bytes: value }) : "";
}

/** A record names only the first key of its command, and not those of the values that it has read. */
function isRecordOf(entry: Entry, { prefix, version, readableUntil }: Erasure): boolean {
  return entry.kind === EntryKind.value && unpackRecord(entry).some((record) => {
    if (record.version > version) return false;
    const firstKey = firstKeyOfRequest(record.key);
    if (firstKey.startsWith(prefix)) return true;
    if (record.version > readableUntil) return false;
    const result = resultIn(record.value);
    return result.outcome === "committed"
      ? result.reads.some((value) => value !== undefined)
      : "key" in result && result.key.startsWith(prefix);
  });
}
