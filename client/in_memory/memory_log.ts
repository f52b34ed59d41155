/**
 * The recent commits of `memory()`, from which it serves past versions, histories, watches and range checks.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import type { Content } from "../types/operation_types.ts";
import { parseDuration } from "../core/time.ts";

/** A value with all that is stored with it, as a response shows it. */
export interface Stored extends Content {
  readonly versionstamp: string;
}

/** A change of a key: its new value, or the reason why it has none. */
export type Change = readonly [key: string, after: Stored | "delete" | "expire", before?: Stored];

/** All changes of one version. */
export interface Commit {
  readonly version: string;
  readonly changes: readonly Change[];
  readonly label?: unknown;
}

const commitCountMax = 10_000;

/** Returns the versionstamp of a time in microseconds. */
export function versionOf(micros: number): string {
  return `${micros.toString(16).padStart(16, "0")}0000`;
}

/** Reads a versionstamp, an RFC 3339 time, or a duration before now. @throws {AnkyloError} */
export function versionAt(moment: unknown): string {
  const text = String(moment);
  if (/^[\da-f]{20}$/.test(text)) return text;
  const timeMs = /^\d{4}-/.test(text) ? Date.parse(text) : Date.now() - parseDuration(text);
  if (timeMs >= 0 && timeMs <= Date.now()) return versionOf(timeMs * 1_000);
  throw refusal(400, "invalid_request", `Cannot read ${text}: it must be a version or a past time`);
}

/** Commits, oldest first. */
export class CommitLog {
  readonly #commits: Commit[] = [];
  /** The last version that was forgotten, and the values as of it. */
  #oldest = versionOf(0);
  readonly #base = new Map<string, Stored>();
  /** A value may outlast the record of its commit. */
  readonly #labels = new WeakMap<Stored, unknown>();

  add(commit: Commit): void {
    for (const [, after] of commit.changes) {
      if (typeof after !== "string") this.#labels.set(after, commit.label);
    }
    if (commit.changes.length === 0 || this.#commits.push(commit) <= commitCountMax) return;
    const [forgotten] = this.#commits.splice(0, 1);
    this.#oldest = forgotten.version;
    apply(this.#base, forgotten.changes);
  }

  /** Returns the commits after a version. @throws {AnkyloError} `gone`. */
  since(version: string): Commit[] {
    this.#checkRetained(version);
    return this.#commits.slice(this.#commits.findLastIndex((one) => one.version <= version) + 1);
  }

  /** Returns the values at a version. @throws {AnkyloError} `gone`. */
  valuesAt(version: string): Map<string, Stored> {
    this.#checkRetained(version);
    const values = new Map(this.#base);
    for (const commit of this.#commits) {
      if (commit.version <= version) apply(values, commit.changes);
    }
    const time = timeOf(version);
    // An expiry is committed only by the next request.
    return new Map([...values].filter(([, { expiresAt }]) => !expiresAt || expiresAt > time));
  }

  /** Returns a key's versions as `/v1/history` shows them. */
  historyOf(key: string): { readonly versionstamp: string }[] {
    const base = this.#base.get(key);
    const first: Commit[] = base ? [{ version: base.versionstamp, changes: [[key, base]] }] : [];
    return [...first, ...this.#commits].flatMap(({ version, changes, label }) =>
      changes.filter(([changed]) => changed === key).map(([, after]) => ({
        ...typeof after === "string" ? { op: after } : { op: "set", ...after },
        ...{ versionstamp: version, time: timeOf(version), node: "memory", token: "", label },
      }))
    ).reverse();
  }

  /** Returns the label of the commit that wrote a value. */
  labelOf(value: Stored): unknown {
    return this.#labels.get(value);
  }

  #checkRetained(version: string): void {
    if (version < this.#oldest) throw refusal(410, "version_vacuumed", "The version is too old");
  }
}

/** Applies changes to values. */
export function apply(values: Map<string, Stored>, changes: readonly Change[]): void {
  for (const [key, after] of changes) {
    if (typeof after === "string") values.delete(key);
    else values.set(key, after);
  }
}

function timeOf(version: string): string {
  return new Date(parseInt(version.slice(0, 16), 16) / 1_000).toISOString();
}
