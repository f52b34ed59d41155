/**
 * The recent commits of `memory()`, from which it serves past versions, histories, watches and range checks.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import { parseDuration } from "../core/time.ts";
import { type Change, MemoryState, type Stored } from "./memory_state.ts";
import { SortedMap } from "./sorted_map.ts";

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

/** One version of a key. */
interface Revision {
  readonly version: string;
  readonly after: Change[1];
  readonly label?: unknown;
}

/** The commits by version, each with the state after it. */
export class CommitLog {
  #commits = new SortedMap<Commit & { readonly state: MemoryState }>();
  /** The last version that was forgotten, and the state as of it. */
  #base = { version: versionOf(0), state: new MemoryState() };
  readonly #revisionsByKey = new Map<string, SortedMap<Revision>>();
  /** A value may outlast the record of its commit. */
  readonly #labels = new WeakMap<Stored, unknown>();

  /** The state after the last commit. */
  get state(): MemoryState {
    return (this.#commits.at(-1)?.[1] ?? this.#base).state;
  }

  add(commit: Commit): void {
    const { version, changes, label } = commit;
    if (changes.length === 0) return;
    for (const [key, after] of changes) {
      if (typeof after !== "string") this.#labels.set(after, label);
      this.#revisionsByKey.set(
        key,
        this.#revisionsOf(key).with(version, { version, after, label }),
      );
    }
    this.#commits = this.#commits.with(version, { ...commit, state: this.state.after(changes) });
    if (this.#commits.size > commitCountMax) this.#forgetOldest();
  }

  /** Returns the commits after a version. @throws {AnkyloError} `gone`. */
  since(version: string): Commit[] {
    return this.#commits.values(this.#countUpTo(version));
  }

  /** Returns the state at a version. @throws {AnkyloError} `gone`. */
  stateAt(version: string): MemoryState {
    const count = this.#countUpTo(version);
    const { state } = count === 0 ? this.#base : this.#commits.values(count - 1, count)[0];
    // An expiry is committed only by the next request.
    return state.after(state.expiriesBy(Date.parse(timeOf(version))));
  }

  /** Returns a key's value at a version, which may be forgotten if the history lists it. @throws {AnkyloError} */
  valueAt(key: string, version: string): Stored | undefined {
    const listed = this.#revisionsOf(key).get(version)?.after;
    return typeof listed === "object" ? listed : this.stateAt(version).values.get(key);
  }

  /** Returns the newest versions of a key before a cursor, as `/v1/history` shows them. */
  historyOf(
    key: string,
    { cursor, limit }: { readonly cursor?: string; readonly limit: number },
  ): { readonly versionstamp: string }[] {
    const revisions = this.#revisionsOf(key);
    const end = revisions.countWhile((version) => !cursor || version < cursor);
    return revisions.values(Math.max(0, end - limit), end).map(({ version, after, label }) => ({
      ...typeof after === "string" ? { op: after } : { op: "set", ...after },
      ...{ versionstamp: version, time: timeOf(version), node: "memory", token: "", label },
    })).reverse();
  }

  /** Returns the label of the commit that wrote a value. */
  labelOf(value: Stored): unknown {
    return this.#labels.get(value);
  }

  #revisionsOf(key: string): SortedMap<Revision> {
    return this.#revisionsByKey.get(key) ?? new SortedMap();
  }

  #countUpTo(version: string): number {
    if (version >= this.#base.version) return this.#commits.countWhile((one) => one <= version);
    throw refusal(410, "version_vacuumed", "The version is too old");
  }

  /** The values that it wrote stay in their keys' histories until the next ones are forgotten too. */
  #forgetOldest(): void {
    const [{ version, changes, state }] = this.#commits.values(0, 1);
    for (const [key] of changes) {
      let revisions = this.#revisionsOf(key);
      const earlier = this.#base.state.values.get(key);
      if (earlier) revisions = revisions.without(earlier.versionstamp);
      if (!state.values.get(key)) revisions = revisions.without(version);
      if (revisions.size > 0) this.#revisionsByKey.set(key, revisions);
      else this.#revisionsByKey.delete(key);
    }
    this.#commits = this.#commits.without(version);
    this.#base = { version, state };
  }
}

function timeOf(version: string): string {
  return new Date(parseInt(version.slice(0, 16), 16) / 1_000).toISOString();
}
