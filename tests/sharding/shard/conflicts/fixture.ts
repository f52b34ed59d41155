/**
 * A cluster as the rule of links sees it: a small tree with versions, and its settings.
 *
 * @module
 */
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import {
  changeWrites,
  decodeLinkChange,
  encodeChange,
  type LinkChange,
  localWrites,
  type TreeWrite,
  writesOver,
} from "../../../../sharding/shard/conflicts/change.ts";
import { checkWrite } from "../../../../sharding/shard/conflicts/check.ts";
import { takenValue } from "../../../../sharding/shard/conflicts/conflicts.ts";
import { readRecord } from "../../../../sharding/shard/conflicts/record.ts";
import type { Intent } from "../../../../sharding/shard/conflicts/rule.ts";
import type {
  ConflictPolicy,
  LinkSettings,
} from "../../../../sharding/shard/conflicts/settings.ts";
import { viewOf } from "../../../../sharding/shard/conflicts/view.ts";
import {
  covers,
  decodeWrite,
  encodeWrite,
  type Write,
} from "../../../../sharding/shard/conflicts/write.ts";
import { numberOf } from "../../../../sharding/shard/model/numbers.ts";
import type { StoreValue } from "../../../../sharding/shard/model/replica_store.ts";
import {
  contentTypeJson,
  decodeValue,
  encodeHead,
  type EnvelopeHead,
  valueExpiry,
} from "../../../../sharding/shard/model/value.ts";

/** Returns the envelope of a text, as JSON by default. */
export function envelopeOf(text: string, head: Partial<EnvelopeHead> = {}): Uint8Array {
  const out = new ByteWriter(64);
  encodeHead(out, { contentType: contentTypeJson, ...head });
  out.bytes(new TextEncoder().encode(text));
  return out.copy();
}

const decoder = new TextDecoder();

/** Returns the text in an envelope. */
export function textOf(envelope: Uint8Array | undefined): string | undefined {
  return envelope && decoder.decode(decodeValue(envelope, 0).bytes);
}

/** Returns a write of a value, whose rank is its version by default. */
export function writeOf(name: [number, number], text: string, more: Partial<Write> = {}): Write {
  const [identity, version] = name;
  const isAmount = more.kind === "add";
  const envelope = envelopeOf(text);
  return { identity, version, isAmount, kind: "value", rank: version, envelope, ...more };
}

/** Returns the bytes of a write. */
export function bytesOf(write: Write): Uint8Array {
  const out = new ByteWriter(256);
  encodeWrite(out, write);
  return out.view();
}

/** Returns a write as a peer gets it. */
export function sent(write: Write): Write {
  const arrived = decodeWrite(new ByteReader(bytesOf(write)));
  checkWrite(arrived);
  return arrived;
}

/** Returns settings in which all keys that begin with "k" are linked. */
export function settingsOf(identity: number, policy?: Partial<ConflictPolicy>): LinkSettings {
  const usual = { prefix: "k", kind: "last", keepMicros: 1e12, rank: 1, identity: 1 } as const;
  return {
    name: `c${identity}`,
    pasts: [{ identity, after: 0 }],
    correctionMicros: 0,
    prefixes: ["k"],
    formerPrefixes: [],
    policies: policy === undefined ? [] : [{ ...usual, ...policy }],
  };
}

interface Version {
  readonly version: number;
  readonly bytes: Uint8Array | undefined;
  readonly before: Version | undefined;
}

/** A tree that keeps every version. As in the real one, a value of a user key is gone when it has expired. */
export class Tree {
  readonly entries: Map<string, Version>;

  constructor(source?: Tree) {
    this.entries = new Map(source?.entries);
  }

  get(treeKey: string, version: number): StoreValue | undefined {
    let found = this.entries.get(treeKey);
    while (found !== undefined && found.version > version) found = found.before;
    if (found?.bytes === undefined) return undefined;
    const { bytes } = found;
    const isOver = treeKey[0] === treeKeyOf("") && valueExpiry(bytes, 0, bytes.length) <= version;
    return isOver ? undefined : { bytes, version: found.version };
  }

  write(writes: readonly TreeWrite[], version: number): void {
    for (const write of writes) {
      const treeKey = "entry" in write ? write.entry : treeKeyOf(write.key);
      const bytes = "entry" in write ? write.bytes : write.envelope;
      this.entries.set(treeKey, { version, bytes, before: this.entries.get(treeKey) });
    }
  }

  /** Returns the tree keys that have something. */
  keys(version: number): string[] {
    return [...this.entries.keys()].filter((treeKey) => this.get(treeKey, version));
  }
}

/** A cluster with the one key "k". All of a test have one clock, which goes on with each commit. */
export class Site {
  readonly store = new Tree();
  readonly seen = new Map<number, number>();
  readonly writer = "";

  constructor(public links: LinkSettings, readonly clock: { now: number }) {}

  get version(): number {
    return this.clock.now;
  }

  get record() {
    return readRecord("k", this);
  }

  get view() {
    return viewOf(this.record.writes, this.version, this.links);
  }

  /** The value that a reader gets. */
  get text(): string | undefined {
    return textOf(this.record.shown?.bytes);
  }

  get lost(): (string | undefined)[] {
    return this.view.lost.map(({ envelope }) => textOf(envelope));
  }

  /** Sets the key, or deletes it. */
  put(
    text: string | undefined,
    { intent, ...head }: Partial<EnvelopeHead> & { intent?: Intent } = {},
  ) {
    const envelope = text === undefined ? undefined : envelopeOf(text, head);
    return this.#commit(() => localWrites({ key: "k", envelope, intent }, this));
  }

  add(delta: number, head: Partial<EnvelopeHead> = {}) {
    const shown = this.record.shown?.bytes;
    const sum = (shown === undefined ? 0 : numberOf(shown) ?? NaN) + delta;
    const expiry = shown && decodeValue(shown, 0).expiresAt;
    return this.put(String(sum), { expiry, ...head, intent: { kind: "sum", delta } });
  }

  /** Takes the first value that has lost, if there is one. */
  takeLost() {
    return this.#commit(() => {
      const { record, version } = this;
      const view = viewOf(record.writes, version, this.links);
      const lost = view.lost.find(({ kind }) => kind !== "none");
      if (lost === undefined) return [];
      const envelope = takenValue(lost, view);
      return writesOver(record, { key: "k", envelope, decided: [lost] }, this);
    });
  }

  change(change: LinkChange) {
    const out = new ByteWriter(256);
    encodeChange(out, change);
    return this.#commit(() => changeWrites("k", decodeLinkChange(out.view()), this));
  }

  /** Joins the state of another one. */
  hear(other: Site) {
    const [mine, seen] = [this.knowledge(), other.knowledge()];
    const writes = other.record.writes.map(sent);
    for (const [identity, version] of seen) {
      this.seen.set(identity, Math.max(version, mine.get(identity) ?? 0));
    }
    const known = writes.filter((write) => covers(mine, write));
    const fresh = writes.filter((write) => !covers(mine, write));
    return this.change({ known, fresh, seen, isTold: false });
  }

  knowledge(): Map<number, number> {
    const all = new Map(this.seen);
    for (const [place, { identity }] of this.links.pasts.entries()) {
      const end = this.links.pasts.at(place + 1)?.after ?? this.version;
      all.set(identity, Math.max(end, all.get(identity) ?? 0));
    }
    return all;
  }

  #commit(writesOf: () => readonly TreeWrite[]): readonly TreeWrite[] {
    this.clock.now += 10;
    const writes = writesOf();
    this.store.write(writes, this.version);
    return writes;
  }
}

/** Returns three linked clusters. */
export function sites(policy?: Partial<ConflictPolicy>): Site[] {
  const clock = { now: 1_000 };
  return [1, 2, 3].map((identity) => new Site(settingsOf(identity, policy), clock));
}

/** Has each cluster hear each other one, twice. */
export function meet(...all: Site[]): void {
  for (const one of [...all, ...all]) for (const other of all) if (one !== other) one.hear(other);
}

/** Returns the declaration of some settings. @param before The version of those in force. */
export function setLinks(settings: LinkSettings, before = 0): Command {
  const declaration = { action: "set_links", prefix: "", before } as const;
  return { kind: "declare", declaration: { ...declaration, settings: JSON.stringify(settings) } };
}
