/**
 * Snapshot pins that keep the version of a list from one page to the next.
 *
 * A cursor is valid while its version is retained, with or without a pin. A lease is a pin that lasts for a minute
 * after the last page, so that a scan can outlast the retention period. Each page takes the first of these that is
 * available:
 *
 *  1. A lease of its own on its range, while there are plenty. The last page ends it.
 *  2. The common lease of the current period, on all keys. Its version is the oldest that a page has read in that period.
 *  3. One of the remaining leases of its own. This is for a version that only a part of the keys retains.
 *  4. The lease of another list that covers it.
 *
 * Invariants:
 *
 *  1. No page is refused for lack of a lease.
 *  2. Every snapshot held here is released, at the latest when the server stops.
 *  3. A cursor cannot end the lease of another caller.
 *
 * @module
 */
import { type KeyRange, ShardError, type SnapshotHold } from "../../../node/mod.ts";
import { seedFromHost, type Slots } from "../../../../storage/env/mod.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { CursorActivity } from "../../../requests/exchange/cursor_activity.ts";
import type { RunningRequests } from "../../../requests/pipeline/running_requests.ts";
import { type OpenMemory, openSizes } from "../../../requests/exchange/open_memory.ts";
import type { TimeLimited, Timeouts } from "../../../requests/exchange/timeouts.ts";
import { cursorLeaseMs } from "../../../formats/limits.ts";

/** A list with several pages. */
export interface PagedList {
  /** Name that operators see. */
  readonly owner: string;
  /** Id of the access token. */
  readonly callerId: string;
  readonly tenant: string;
  /** The same in all its cursors, whether or not it has a lease of its own. */
  readonly leaseId: number;
  readonly version: number;
  /** Range of all its pages. */
  readonly range: KeyRange;
}

/** Describes the list to operators. It is called once its own lease is held, while its page is still in flight. */
export type ListDescriber = (list: PagedList) => CursorActivity;

/** A snapshot keeps its version and all later ones readable. */
interface Lease extends TimeLimited {
  readonly hold: SnapshotHold;
}

interface OwnLease extends Lease {
  readonly list: PagedList;
  activity: CursorActivity | undefined;
  /** Set once another list relies on it. The last page then does not end it. */
  isBorrowed: boolean;
  /** Returns its slot, its memory and its snapshot. */
  readonly charges: Disposable;
}

interface CommonLease extends Lease {
  readonly periodEndMs: number;
}

/** The parts of `cursorCountMax` up to which leases are plentiful. Most lists never ask for a second page. */
const plentyRatios = { firstPage: 1 / 2, laterPage: 3 / 4 };
/** A common lease takes new lists only for this long, so that steady traffic does not stop vacuum. */
const periodMs = 20_000;

/** What limits the leases of a thread. */
export interface CursorLimits {
  readonly cursors: Slots;
  readonly open: OpenMemory;
  readonly running: Pick<RunningRequests, "checkCursor">;
}

/** Leases of one thread. */
export class CursorLeases {
  readonly #context: WorkerContext;
  readonly #timeouts: Timeouts;
  /** Counts own leases, including those that still wait for their snapshot. */
  readonly #slots: Slots;
  readonly #memory: OpenMemory;
  readonly #running: CursorLimits["running"];
  readonly #own = new Map<number, OwnLease>();
  #common: CommonLease | undefined;
  /** The last own leases that an operator has released. Their lists would otherwise pin the version again. */
  readonly #releasedIds = new Set<number>();

  constructor(
    context: WorkerContext,
    timeouts: Timeouts,
    { cursors, open, running }: CursorLimits,
  ) {
    this.#running = running;
    this.#slots = cursors;
    this.#memory = open;
    this.#context = context;
    this.#timeouts = timeouts;
  }

  /** Tries to keep the version of a first page. Returns false if it has been vacuumed since. */
  open(list: PagedList, describe: ListDescriber): Promise<boolean> {
    return this.#keep(list, plentyRatios.firstPage, describe);
  }

  /**
   * Returns the list that a cursor continues, once its version can be read on this node.
   *
   * @throws {RequestError} `cancelled`, `cursor_expired`, `invalid_request`.
   */
  async resume(list: PagedList, deadlineMs: number): Promise<PagedList> {
    this.#checkNotReleased(list);
    try {
      await this.#context.database.reach(list.version, { deadlineMs, range: list.range });
    } catch (error) {
      if (!(error instanceof ShardError) || error.code !== "version_to_come") throw error;
      const message = "Cannot use the cursor: its version is in the future";
      throw new RequestError("invalid_request", message, { parameter: "cursor" });
    }
    const isForeign = this.#own.has(list.leaseId) && this.#leaseOf(list) === undefined;
    return isForeign ? { ...list, leaseId: seedFromHost() } : list;
  }

  /**
   * Reads a page at the version of a list, and tries to keep that version for the next one.
   *
   * @throws {RequestError} `cursor_expired`.
   */
  async read<Page>(
    list: PagedList,
    readPage: (snapshot: SnapshotHold) => Promise<Page>,
    describe: ListDescriber,
  ): Promise<Page> {
    await this.#keep(list, plentyRatios.laterPage, describe);
    const lease = this.#leaseOf(list);
    try {
      if (lease !== undefined) return await readPage(lease.hold);
    } catch (error) {
      // The lease has ended during the read, but the version may still be retained.
      if (!isVacuumed(error)) throw error;
    }
    this.#checkNotReleased(list);
    const { owner, version, range } = list;
    let snapshot: SnapshotHold | undefined;
    try {
      snapshot = await this.#context.database.hold({ kind: "read", owner }, { version, range });
      return await readPage(snapshot);
    } catch (error) {
      throw isVacuumed(error) ? vacuumed() : error;
    } finally {
      snapshot?.release();
    }
  }

  /** Releases the version of a list that has ended. */
  close(list: PagedList): void {
    const lease = this.#leaseOf(list);
    if (lease !== undefined && !lease.isBorrowed) this.#endOwn(lease);
  }

  /** Returns false if the version turns out to be vacuumed. */
  async #keep(list: PagedList, plentyRatio: number, describe: ListDescriber): Promise<boolean> {
    const lease = this.#leaseOf(list);
    if (lease !== undefined) {
      this.#extend(lease);
      return true;
    }
    try {
      const fits = this.#memory.hasRoom(list.tenant, openSizes.cursor);
      const isScarce = !fits ||
        this.#slots.used >= plentyRatio * this.#context.config.cursorCountMax;
      if (isScarce && await this.#joinCommon(list.version)) return true;
      if (fits && this.#slots.hasRoom(list.tenant)) await this.#openOwn(list, describe);
      else this.#borrow(list);
      return true;
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      return !isVacuumed(error);
    }
  }

  async #openOwn(list: PagedList, describe: ListDescriber): Promise<void> {
    const { owner, tenant, leaseId, version, range } = list;
    using undo = new DisposableStack();
    this.#slots.take(tenant);
    undo.defer(() => this.#slots.give(tenant));
    undo.defer(this.#memory.charge(tenant, openSizes.cursor));
    const hold = await this.#context.database.hold(
      { kind: "cursor", owner },
      {
        version,
        range,
        onEnded: (isByOperator) => {
          const lease = this.#own.get(leaseId);
          if (lease?.list === list) this.#endOwn(lease);
          if (isByOperator) this.#noteReleased(leaseId);
        },
      },
    );
    undo.defer(() => hold.release());
    // Another request may have sent the same cursor meanwhile.
    if (hold.isEnded || this.#own.has(leaseId)) return;
    const lease: OwnLease = {
      kind: "cursor",
      list,
      hold,
      activity: describe(list),
      isBorrowed: false,
      charges: undo.move(),
      endsAtMs: 0,
      onTimeout: (reason) => reason === "cancelled" ? this.#cancel(lease) : this.#endOwn(lease),
    };
    this.#own.set(leaseId, lease);
    this.#extend(lease);
  }

  /** Returns false if the version cannot be held for all keys. */
  async #joinCommon(version: number): Promise<boolean> {
    if (this.#extendCommon(version)) return true;
    const { database, clock } = this.#context;
    let lease: CommonLease | undefined = undefined;
    const end = (): void => lease && this.#end(lease);
    let hold: SnapshotHold;
    try {
      // Only the shards of the list have closed its version.
      const options = { version, range: {}, isEarly: true, onEnded: end };
      hold = await database.hold({ kind: "cursor", owner: "all" }, options);
    } catch (error) {
      if (error instanceof ShardError) return false;
      throw error;
    }
    if (hold.isEnded) return false;
    // Another list may have opened one meanwhile.
    if (this.#extendCommon(version)) {
      hold.release();
      return true;
    }
    let periodEndMs = clock.monotonicMs() + periodMs;
    if (this.#common !== undefined && clock.monotonicMs() < this.#common.periodEndMs) {
      // The new snapshot is older, so it also serves the lists of this one.
      periodEndMs = this.#common.periodEndMs;
      this.#end(this.#common);
    }
    lease = this.#common = { kind: "cursor", hold, periodEndMs, endsAtMs: 0, onTimeout: end };
    this.#extend(lease);
    return true;
  }

  /** Returns false unless the current period has a lease that keeps the version. */
  #extendCommon(version: number): boolean {
    const lease = this.#common;
    if (lease === undefined || lease.hold.version > version) return false;
    if (this.#context.clock.monotonicMs() >= lease.periodEndMs) return false;
    this.#extend(lease);
    return true;
  }

  /** Extends the youngest lease that also keeps the version of a list, if there is one. */
  #borrow({ version, range }: PagedList): void {
    let youngest: OwnLease | undefined;
    for (const lease of this.#own.values()) {
      if (lease.hold.version > version || !covers(lease.list.range, range)) continue;
      if (youngest === undefined || lease.hold.version > youngest.hold.version) youngest = lease;
    }
    if (youngest === undefined) return;
    youngest.isBorrowed = true;
    this.#extend(youngest);
  }

  /** An id proves nothing: cursors can be forged or passed on. */
  #leaseOf({ leaseId, callerId, version, range }: PagedList): OwnLease | undefined {
    const lease = this.#own.get(leaseId);
    const isOwn = lease !== undefined && lease.list.callerId === callerId &&
      lease.hold.version === version && covers(lease.list.range, range);
    return isOwn ? lease : undefined;
  }

  /** Starts or restarts the time of a lease. */
  #extend(lease: Lease): void {
    lease.endsAtMs = this.#context.clock.monotonicMs() + cursorLeaseMs;
    this.#timeouts.add(lease);
  }

  /** A lease that other lists rely on stays until it expires, but no longer belongs to its own. */
  #cancel(lease: OwnLease): void {
    if (!lease.isBorrowed) return this.#endOwn(lease);
    lease.activity = undefined;
    this.#timeouts.add(lease);
  }

  #endOwn(lease: OwnLease): void {
    this.#own.delete(lease.list.leaseId);
    this.#timeouts.remove(lease);
    lease.charges[Symbol.dispose]();
  }

  #end(lease: Lease): void {
    if (lease === this.#common) this.#common = undefined;
    this.#timeouts.remove(lease);
    lease.hold.release();
  }

  #noteReleased(leaseId: number): void {
    const { commons, config } = this.#context;
    this.#releasedIds.add(leaseId);
    commons?.endLease(leaseId);
    const [oldest] = this.#releasedIds;
    if (this.#releasedIds.size > config.cursorCountMax) this.#releasedIds.delete(oldest);
  }

  #checkNotReleased({ callerId, leaseId }: PagedList): void {
    this.#running.checkCursor(callerId, leaseId);
    if (!this.#releasedIds.has(leaseId) && !this.#context.commons?.hasLeaseEnded(leaseId)) return;
    const message = "Cannot use the cursor: its snapshot was released by an operator";
    throw new RequestError("cursor_expired", message);
  }
}

function isVacuumed(error: unknown): boolean {
  return error instanceof ShardError && error.code === "version_vacuumed";
}

function vacuumed(): RequestError {
  const message = "Cannot use the cursor: it expired, and its version is no longer retained; " +
    "start a new list after the last key (with an order, pass the after of the last page), " +
    "or keep versions longer with `ankylo retention`";
  return new RequestError("cursor_expired", message);
}

function covers(outer: KeyRange, inner: KeyRange): boolean {
  const { start = "", end } = outer;
  return start <= (inner.start ?? "") &&
    (end === undefined || (inner.end !== undefined && inner.end <= end));
}
