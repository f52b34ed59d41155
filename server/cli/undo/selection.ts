/**
 * Which writes an undo selects, and the label by which a later undo recognizes its transactions.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { Origin } from "../../node/mod.ts";
import { parseVersionstamp, versionstampText } from "../../formats/times.ts";

export const operations = ["put", "delete", "drop", "undo"] as const;

const hashLength = 6;

/** What the user asked for. Keys have one character per byte. */
export interface UndoRequest {
  /** Every key of the range begins with `start`. */
  readonly range: { readonly start: string; readonly end: string | undefined };
  /** As typed. */
  readonly since: string;
  readonly until?: string;
  readonly by?: string;
  readonly op?: typeof operations[number];
  readonly site?: string;
  /** Selects the writes of earlier undos too, as a restore to `since` reverts them. */
  readonly isRestore?: boolean;
  /** Set if the restore writes to another prefix. */
  readonly isCopy?: boolean;
}

/** A write, or the drop of a partition. */
export interface Write extends Omit<Origin, "node"> {
  /** That of its commit in this cluster. */
  readonly version: number;
  readonly op: "put" | "delete" | "drop";
}

/** The label of an undo: the hash of its request, and the versions (since, through] of the writes that it selected. */
export interface UndoLabel {
  readonly id: string;
  readonly since: number;
  readonly through: number;
}

/** A request whose times have been resolved to the versions (since, until]. */
export class Selection {
  readonly #id: string;

  /**
   * @param tokenNames The names of API-issued tokens by ID. A write records only the ID.
   * @param ownSite The name of this cluster, if it has had a link.
   */
  constructor(
    readonly request: UndoRequest,
    readonly since: number,
    readonly until: number,
    readonly tokenNames: ReadonlyMap<string, string> = new Map(),
    readonly ownSite?: string,
  ) {
    const { range, by, op, site } = request;
    const filters = [range.start, range.end, by, op, ...site === undefined ? [] : [site]];
    this.#id = hashOf(filters) + hashOf([request.since, request.until]);
  }

  has(write: Write): boolean {
    return this.isInPeriod(write) && this.matches(write);
  }

  isInPeriod(write: Write): boolean {
    return this.since < timeOf(write) && timeOf(write) <= this.until;
  }

  /** Tells whether a write was made before the period, but arrived after its start. */
  isLate(write: Write): boolean {
    return timeOf(write) <= this.since && this.since < write.version;
  }

  /**
   * Tells whether a received write may stand for both selected writes and others. A link sends only the latest state of
   * a key, and older history lacks the time.
   */
  isAmbiguous(write: Write): boolean {
    const { cluster, time, earliest } = write;
    const { by, op, site } = this.request;
    if (cluster === undefined || timeOf(write) <= this.since) return false;
    if (earliest === undefined || time === undefined) return true;
    if (earliest === time || earliest > this.until || (site ?? cluster) !== cluster) return false;
    return earliest <= this.since || time > this.until || (by ?? op) !== undefined;
  }

  /**
   * Applies the filters. A repeat must not revert its earlier run, so the writes of an undo match only if it had another
   * request (a relative time moves), and if all that it reverted precedes the period, or `op` asks for them.
   */
  matches(write: Write): boolean {
    const { by, op, site, isRestore } = this.request;
    if (isRestore) return true;
    if (site !== undefined && site !== (write.cluster ?? this.ownSite)) return false;
    if (by !== undefined && write.token !== by && this.tokenNames.get(write.token) !== by) {
      return false;
    }
    const undo = parseLabel(write.label);
    if (undo !== undefined && this.isRepeatOf(undo)) return false;
    if (op === "undo") return undo !== undefined;
    if (undo !== undefined && undo.through > this.since) return false;
    return op === undefined || op === write.op || (op === "delete" && write.op === "drop");
  }

  isRepeatOf({ id }: UndoLabel): boolean {
    return id === this.#id;
  }

  /** Tells whether another undo had the same keys, filters and start, however its times were typed. */
  continues({ id, since }: UndoLabel): boolean {
    return id === this.#id ||
      (since === this.since && this.#id.startsWith(id.slice(0, hashLength)));
  }

  /** The format is stored in histories and archives: never change it. */
  label(through: number): string {
    return `undo ${this.#id} of ${versionstampText(this.since)}..${versionstampText(through)}`;
  }
}

/** Returns when a write was made at its site or, if that is unknown, when it arrived. */
export function timeOf({ time, version }: Write): number {
  return time ?? version;
}

/** Returns undefined unless an undo wrote the label. */
export function parseLabel(label = ""): UndoLabel | undefined {
  const match = /^undo (\w{12}) of (\w{20})\.\.(\w{20})$/.exec(label);
  if (match === null) return undefined;
  const [since, through] = [parseVersionstamp(match[2]), parseVersionstamp(match[3])];
  if (since === undefined || through === undefined) return undefined;
  return { id: match[1], since, through };
}

function hashOf(parts: readonly (string | undefined)[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, hashLength);
}
