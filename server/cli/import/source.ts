/**
 * The interface between `ankylo import` and the files or servers that it reads.
 *
 * A source yields chunks of records. The pipeline batches them, applies the changes to each key in
 * order, and implements `--dry-run`, `--verify`, progress and the resume hint for every source.
 *
 * @module
 */
import type { ServerCalls } from "../support/server_calls.ts";

/** A key to write. */
export interface ImportEntry {
  readonly key: string | Uint8Array;
  /** A string is stored as UTF-8. */
  readonly value: string | Uint8Array;
  /** If omitted, it is detected from the value: JSON, text or binary. */
  readonly contentType?: string;
  /** Milliseconds since the Unix epoch. An entry that has expired is counted and skipped. */
  readonly expiresAtMs?: number;
  /** A duration that starts at the write, instead of `expiresAtMs`. */
  readonly ttl?: string;
  /** The lease to attach the key to, instead of an expiry. */
  readonly lease?: ImportLease;
  /** The line of a text file, counted from 1. Without it, messages name the key. */
  readonly line?: number;
}

/** The lease of one key. */
export interface ImportLease {
  /** The ID in the cluster. */
  readonly id: string;
  readonly etcdId: string;
  /** The expiry that the key gets if it cannot be attached. */
  readonly expiresAtMs: number;
  /** Called if the key gets that expiry. */
  onConverted(): void;
}

/** Receives the leases of etcd, by their decimal IDs. */
export interface LeaseTarget {
  /** Copies a lease once, and keeps it alive. Returns its ID in the cluster, unless that refuses it. */
  hold(etcdId: string, ttlSeconds: number): Promise<string | undefined>;
  /** Lets a lease expire. */
  release(etcdId: string): void;
  /** Restarts the TTL of every lease. */
  renewAll(): Promise<void>;
  /** Returns the leases that may have ended in the cluster since the last call. Their keys must be written again. */
  takeLost(): string[];
}

/** A key to delete. */
export interface ImportDeletion {
  readonly key: string | Uint8Array;
  readonly isDeleted: true;
  /** Set if the key may be a lock outside the default prefix. A held lock is not deleted. */
  readonly mayBeLock?: boolean;
  readonly line?: number;
}

/** A record that cannot be imported. It is reported, and the command continues but exits with 1. */
export interface ImportRejection {
  readonly reason: string;
  readonly key?: string | Uint8Array;
  readonly line?: number;
}

export type ImportRecord = ImportEntry | ImportDeletion | ImportRejection;

/** Consecutive records, of a few megabytes at most. May be empty. */
export interface ImportChunk<Item = ImportRecord> {
  readonly records: readonly Item[];
  /** The records before the resume position, if the format can repeat a key. */
  readonly skipped?: readonly Item[];
  /** The value of `--resume` that continues after this chunk. */
  readonly position?: string;
  /** The progress after this chunk, in the source's `unit`. */
  readonly progress?: number;
  /** If true, every record so far is written before the next chunk is requested. */
  readonly flush?: boolean;
}

/** What a source is opened with. */
export interface SourceContext {
  /** The `position` of a chunk from an earlier run. */
  readonly resume?: string;
  /** Only keys with this prefix are wanted (`--prefix`, for servers). */
  readonly prefix?: string;
  /** Whether to keep yielding changes until `signal` aborts. */
  readonly follow: boolean;
  /** Aborts on SIGINT, SIGTERM or a failed write. The source then returns or throws promptly. */
  readonly signal: AbortSignal;
  readonly recordSizeBytesMax: number;
  /** Without it, leases become TTLs. */
  readonly leases?: LeaseTarget;
  /** Adds `count` (default 1) to a note of the summary, which prints `TEXT: COUNT`. */
  note(text: string, count?: number): void;
  /** Like `note`, for data that is or may be missing. The command fails unless `--ignore` names the kind. */
  omit(kind: string, text: string, count?: number): void;
  /** Describes an inference: at once on a terminal, and otherwise after the failed records. */
  explain(text: string): void;
  /** Prints a line on stderr immediately. */
  log(text: string): void;
  environment(name: string): string | undefined;
}

/** What a server is checked with. */
export interface SourceCheck extends Pick<SourceContext, "omit"> {
  readonly client: ServerCalls;
  readonly keyPrefix: string;
  /** The kinds of loss that are accepted, and need not be looked for. */
  readonly ignore: readonly string[];
}

/** An open source. It is read once; `--verify` compares its records instead of writing them. */
export interface ImportSource<Item = ImportRecord> {
  /** The name of the format, such as `csv`. */
  readonly format: string;
  readonly unit: "bytes" | "keys";
  /** Whether a key comes twice only because the source has chosen to write it again. */
  readonly rewritesKeys?: boolean;
  /** The expected final `progress`, or 0 if unknown. */
  readonly total: number;
  /** Finds what an import from a server would lose, before anything is written. */
  check?(check: SourceCheck): Promise<void>;
  /** @throws {CliError} if reading cannot continue. Earlier chunks are still written. */
  chunks(): AsyncIterable<ImportChunk<Item>>;
  /** Releases files and connections. Always called, once. */
  close(): void | Promise<void>;
}

/** Opens a server, such as `etcd://host:2379`. `others` are further members of its cluster. */
export type OpenServerSource = (
  url: URL,
  context: SourceContext,
  others: readonly URL[],
) => Promise<ImportSource>;
