/**
 * Change records list the keys that a log entry changed, for watches, history and log shipping.
 *
 * Each applied entry writes one record to the tree, under the version of its last commit. So a seek
 * to version v + 1 finds the record with the first commit above v. A record has no values: those are
 * the versions of the keys themselves. A large entry is cut between two commits, so that a record
 * stays near `recordSizeBytesTarget`. A standby, a split or a merge may divide a large commit into parts.
 *
 * ```
 * tree key: "c" | version of the last commit, 8 bytes big-endian | [number of a later part, likewise] | [its first key]
 * value:    u8 format (1) | u64 version of the first commit | commits, to the end
 * commit:   varint versions since the commit before (0 for the first)
 *           varint count of changes × 2 + 1 if the writer differs from the commit before
 *           [varint length, UTF-8 writer]                         (before the first: "")
 * change:   varint length of the user key × 4 + kind: 0 delete, 1 set, 2 expire, 3 an entry of links
 *           user key; of 3 the tree key
 * ```
 *
 * On disk since format 1: never renumber.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  invariant,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import {
  changeSpace,
  linkedKeyOf,
  linkSpace,
  type ReadTask,
  versionMax,
} from "../../../storage/mod.ts";
import { versionCharacters } from "./key_codec.ts";
import type { ReadStore } from "./replica_store.ts";
import { entriesOf } from "./cursor_entries.ts";

const recordFormat = 1;
const entryCode = 3;
const recordSizeBytesTarget = 262_144;
/** The first tree key after all change records. */
const changeSpaceEnd = String.fromCharCode(changeSpace.charCodeAt(0) + 1);
/** Hidden entries that a walk passes between two pauses. */
const passedPerPause = 2_048;

/** Kinds of changes. On disk since format 1: never renumber. */
export const ChangeKind = {
  /** The value was deleted. */
  delete: 0,
  /** The key has a new value. */
  set: 1,
  /** The value had expired. */
  expire: 2,
  /** All keys that begin with the key are gone. No record has it: the catalog does. */
  drop: 3,
  /** An entry that links keep for the key has changed. A record has it as 3. */
  link: 4,
} as const;

/** One of {@linkcode ChangeKind}. */
export type ChangeKind = typeof ChangeKind[keyof typeof ChangeKind];

/** A key that a commit changed. */
export interface Change {
  /** The user key. */
  readonly key: string;
  readonly kind: ChangeKind;
  /** Of `link`: the tree key. */
  readonly entry?: string;
  /** For watches: set if a `delete` may have come over a link. */
  readonly isLinked?: boolean;
}

/** One commit of a record. */
export interface ChangeCommit {
  readonly version: number;
  /** The name of the client's token; empty without tokens. */
  readonly writer: string;
  /** In the order of the command's mutations, each key once. */
  readonly changes: readonly Change[];
}

/** All that happened at one version. */
export interface SweptCommit {
  readonly version: number;
  readonly changes: readonly Change[];
}

/** The versions above `after`, up to and including `through`. */
export interface ChangeSpan {
  readonly after: number;
  readonly through: number;
}

/** Takes a finished record. Its bytes are valid only during the call. */
export type ChangeRecordSink = (treeKey: string, version: number, record: Uint8Array) => void;

/** Returns the tree key of the record whose last commit has this version. */
export function changeTreeKey(version: number): string {
  return changeSpace + versionCharacters(version);
}

/** Builds the records of one entry after the other, and reuses its buffer. */
export class ChangeRecordBuilder {
  readonly #out = new ByteWriter(4_096);
  readonly #sink: ChangeRecordSink;
  #lastVersion = 0;
  #lastWriter = "";
  #openCount = 0;

  constructor(sink: ChangeRecordSink) {
    this.#sink = sink;
  }

  /**
   * Begins a commit.
   *
   * @param changeCount The number of changes that follow, at least 1.
   */
  begin(version: number, options: { writer: string; changeCount: number }): void {
    const { writer, changeCount } = options;
    invariant(this.#openCount === 0, () => `A commit lacks ${this.#openCount} of its changes`);
    invariant(version > this.#lastVersion, () => `${version} follows ${this.#lastVersion}`);
    if (this.#out.length > recordSizeBytesTarget) this.flush();
    const out = this.#out;
    if (out.length === 0) {
      out.u8(recordFormat);
      out.u64(version);
      out.varint(0);
    } else {
      out.varint(version - this.#lastVersion);
    }
    const hasWriter = writer !== this.#lastWriter;
    out.varint(changeCount * 2 + (hasWriter ? 1 : 0));
    if (hasWriter) encodeWriter(out, writer);
    this.#lastVersion = version;
    this.#lastWriter = writer;
    this.#openCount = changeCount;
  }

  /** Adds a change to the current commit. @param key A user key; of `link` the tree key. */
  add(key: string, kind: ChangeKind): void {
    this.#out.varint(key.length * 4 + Math.min(kind, entryCode));
    this.#out.latin1(key);
    this.#openCount--;
  }

  /** Forgets the record of an entry that will be applied again, at the same versions. */
  discard(): void {
    this.#out.clear();
    this.#lastVersion = 0;
    this.#lastWriter = "";
    this.#openCount = 0;
  }

  /** Gives the record to the sink, if it has a commit, and starts the next one. */
  flush(): void {
    invariant(this.#openCount === 0, () => `A commit lacks ${this.#openCount} of its changes`);
    if (this.#out.length > 0) {
      this.#sink(changeTreeKey(this.#lastVersion), this.#lastVersion, this.#out.view());
    }
    this.#out.clear();
    this.#lastWriter = "";
  }
}

/**
 * Yields the commits of a span, each as a whole; undefined at a pause.
 *
 * The first record may begin before the span. Its earlier commits come too, and the caller skips them.
 */
export function* changesOf(
  store: Pick<ReadStore, "cursor">,
  { after, through }: ChangeSpan,
  task?: ReadTask,
): Generator<SweptCommit | undefined, void, undefined> {
  const records = entriesOf(store, {
    start: changeTreeKey(after + 1),
    end: changeSpaceEnd,
    // The last commit that counts may stand in a record that ends later.
    version: versionMax,
    pauseAfterCount: passedPerPause,
    task,
  });
  /** The last commit that was read. Each shard of a transaction has a record with its part. */
  let last: SweptCommit | undefined;
  for (const entry of records) {
    if (entry === undefined) {
      yield undefined;
      continue;
    }
    const record = entry.source.subarray(entry.valueStart, entry.valueEnd);
    for (const { version, changes } of decodeChangeRecord(record)) {
      if (last?.version === version) {
        last = { version, changes: [...last.changes, ...changes] };
        continue;
      }
      if (last !== undefined) yield last;
      if (version > through) return;
      last = { version, changes };
    }
  }
  if (last !== undefined) yield last;
}

/**
 * Reads a record.
 *
 * @throws {MalformedBytesError} if the bytes are not a record.
 */
export function decodeChangeRecord(record: Uint8Array): ChangeCommit[] {
  const reader = new ByteReader(record);
  const format = reader.u8();
  if (format !== recordFormat) {
    throw new UnknownFormatError(`A change record has format ${format}, expected 1`);
  }
  const commits: ChangeCommit[] = [];
  let version = reader.u64();
  let writer = "";
  while (reader.remaining > 0) {
    version += reader.varint();
    if (!Number.isSafeInteger(version)) throw new MalformedBytesError("A version is too large");
    const head = reader.varint();
    if (head % 2 === 1) writer = new TextDecoder().decode(reader.bytesPrefixed());
    const changes: Change[] = [];
    for (let count = Math.floor(head / 2); count > 0; count--) changes.push(decodeChange(reader));
    commits.push({ version, writer, changes });
  }
  return commits;
}

function decodeChange(reader: ByteReader): Change {
  const head = reader.varint();
  const kind = (head % 4) as ChangeKind;
  const key = reader.latin1(Math.floor(head / 4));
  if (kind !== entryCode) return { kind, key };
  if (key[0] !== linkSpace) {
    throw new UnknownFormatError("A change is of a space that requires a newer release");
  }
  return { kind: ChangeKind.link, key: linkedKeyOf(key), entry: key };
}

/** Appends a writer in UTF-8. Each record names one, and encoding it is slow. */
function encodeWriter(out: ByteWriter, writer: string): void {
  if (/[\x80-\uffff]/.test(writer)) out.bytesPrefixed(new TextEncoder().encode(writer));
  else out.latin1Prefixed(writer);
}
