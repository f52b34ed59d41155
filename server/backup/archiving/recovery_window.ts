/**
 * The archiver's verdict on the recovery window. The status, the metrics, the commands and the dashboard only show it.
 *
 * It follows from a _survey_: a listing of the timeline and its ancestors, without the objects that are known to be
 * damaged. A time that was restorable once must stay so until an expiry gives it up. What a survey finds is committed
 * to the archive's replicated state, so the next archiver reports it before it has read anything.
 *
 * @module
 */
import { ignore } from "../../../storage/env/mod.ts";
import {
  type ArchiveListing,
  asCorruption,
  configurationsIn,
  covers,
  type DeletionNotice,
  discardMarkerName,
  gapMarkerName,
  gapsOf,
  getRestorePoint,
  ifReadable,
  ignoreArchiveError,
  lastDiscardIn,
  listArchive,
  type ListedBackup,
  longTermNameOf,
  type ManifestCache,
  readInventory,
  type Segment,
  segmentName,
  segmentsIn,
  type Span,
  takeDeletionNotices,
  type TimelineInventory,
  timelineOf,
  timelineOfObject,
  uncoveredParts,
  unionOf,
} from "../../../storage/mod.ts";
import {
  type ArchiveState,
  ShardError,
  timelinesOf,
  type WindowRecord,
} from "../../../sharding/backup/mod.ts";
import { eventOf, timeOf } from "../archive_event.ts";
import type { DrillReport, WindowVerdict } from "./archive_admin.ts";
import type { ArchiveContext } from "./archive_context.ts";
import { staleListingMsMax } from "./coverage.ts";
import { DamagedObjects } from "./damaged_objects.ts";
import { lastDrill } from "./drill.ts";
import { MetadataRepair } from "./metadata_repair.ts";
import type { BackupSchedule } from "./schedule.ts";
import {
  findLostLog,
  windowBase,
  type WindowFacts,
  windowLosses,
  windowStart,
  windowThreats,
} from "./window_threats.ts";

/** The result of listing the archive. */
export interface Survey {
  readonly atMs: number;
  /** The timeline's own backups, oldest first. */
  readonly backups: readonly ListedBackup[];
  readonly lastDrill: DrillReport | undefined;
  readonly timeline: TimelineInventory | undefined;
  readonly hasKeptBackups: boolean;
  readonly lostLog: readonly Span[];
  /** False while the next survey may soon differ: an object is damaged or missing, or the result is uncommitted. */
  readonly isSettled: boolean;
  /** True if the window has a gap that a stale listing may explain. */
  readonly hasDoubtfulGap: boolean;
}

type Deletion = Omit<DeletionNotice, "reason">;

/** The number of spans whose loss is noticed. Each gap adds one. */
const expectedCountMax = 64;
/** A survey lists again after a repair, because the record of a timeline leads to that of its parent. */
const listingCountMax = 8;

/** The recovery window of one timeline. Surveys must not overlap. */
export class RecoveryWindow {
  readonly damaged: DamagedObjects;
  readonly #context: ArchiveContext;
  readonly #policy: { readonly schedule: BackupSchedule };
  readonly #metadata: MetadataRepair;
  readonly #manifests: ManifestCache = new Map();
  /** Listings may omit the last uploads of the previous archiver, which end at this version. */
  #startPosition = Infinity;
  /** The segments of the first listing, while later ones may omit some. */
  #firstSegments: readonly Segment[] | undefined;
  #lost: readonly Span[];
  #expected: readonly Span[];
  /** The deletions that the next survey applies. */
  readonly #deletions: Deletion[] = [];
  /** The versions before this one were given up, even if a listing still shows them. */
  #keptFrom = 0;
  #survey: Survey | undefined;

  /** @param context Its store must have no observer. */
  constructor(context: ArchiveContext, policy: { readonly schedule: BackupSchedule }) {
    const { window, past } = context.state();
    this.#context = context;
    this.#policy = policy;
    this.#metadata = new MetadataRepair(context);
    this.damaged = new DamagedObjects(context, this.#metadata);
    this.#lost = window?.lost ?? [];
    this.#expected = window?.past === past ? window?.expected ?? [] : [];
  }

  /** Undefined until the archive has been listed. */
  get lastSurvey(): Survey | undefined {
    return this.#survey;
  }

  /** The known threats; undefined until the archive has been listed. */
  get threats(): readonly string[] | undefined {
    return this.#survey && windowThreats(this.#facts);
  }

  /** Those of the threats that are corrupt, missing or unreadable objects. */
  get losses(): readonly string[] {
    return windowLosses(this.#facts);
  }

  /** The restorable versions, including the log that was uploaded since the last survey. */
  get spans(): readonly Span[] {
    const { timeline, lostLog = [] } = this.#survey ?? {};
    const spans = timeline?.restorableSpans ?? [];
    const end = spans.at(-1)?.to ?? 0;
    const isCut = !this.#context.coverage.isProtected || lostLog.some(({ from }) => from >= end);
    return isCut ? spans : this.#extended(spans, this.#context.state().position);
  }

  /** Notes that all further log is uploaded by this archiver. */
  beginUploads(): void {
    this.#startPosition = this.#context.state().position;
  }

  /** Has the next survey stop expecting the versions that an expiry or an operator has deleted on purpose. */
  giveUp(deletion: Deletion): void {
    this.#deletions.push(deletion);
  }

  /** Lists the archive, and commits the findings. @throws {ArchiveError} */
  async survey(): Promise<void> {
    const context = this.#context;
    const { folder, coverage, reportEvent, clock, consistentStore: store = context.store } =
      context;
    const atMs = this.#nowMs;
    const { position } = context.state();
    const listedAtMs = clock.monotonicMs();
    // Cold storage and retired keys affect the oldest objects first, so that manifest is read again.
    const oldest = windowBase(this.#facts) ?? this.#survey?.backups.find(({ flaw }) => !flaw);
    if (oldest !== undefined) this.#manifests.delete(segmentName(oldest.segment));
    const deletionCount = this.#deletions.length;
    const { listing, inventory } = await this.#list(store);
    this.#firstSegments = this.#isExactAt(listedAtMs)
      ? []
      : this.#firstSegments ?? listing.segments;
    this.#replaceLostSnapshot(listing);
    const timeline = inventory.find((one) => one.folder === folder);
    const drilled = await this.#lastDrill(store, timeline);
    // A notice is written before its deletion, so it is read after the listing.
    await takeDeletionNotices(store, (reason, deletion) => {
      reportEvent(eventOf("backups_deleted", reason));
      this.#applyDeletion(deletion, timeline);
    }).catch(ignoreArchiveError);
    for (const one of this.#deletions.splice(0, deletionCount)) this.#applyDeletion(one, timeline);
    await this.#markDiscard(listing);

    const spans = timeline?.restorableSpans ?? [];
    const expected = this.#extended(this.#expected, position);
    const lost = uncoveredParts(expected, spans, windowStart(this.#facts));
    const gaps = [...timeline ? this.#findLostLog(timeline, listing) : [], ...lost];
    const lostLog: Span[] = [];
    for (const gap of gaps) {
      if (await this.#isCertain(gap, { listing, atMs, listedAtMs })) lostLog.push(gap);
    }
    this.#lost = lostLog.slice(-expectedCountMax);
    this.#expected = partsSince(unionOf(spans, lost), this.#keptFrom).slice(-expectedCountMax);
    await this.#markGaps(listing, { spans, losses: gaps });
    const survey = this.#survey = {
      atMs,
      backups: timeline?.backups ?? [],
      timeline,
      hasKeptBackups: inventory.some((one) => one !== timeline),
      lostLog,
      lastDrill: drilled,
      hasDoubtfulGap: gaps.some((gap) =>
        gap.to > windowStart(this.#facts) && !lostLog.includes(gap)
      ),
      isSettled: gaps.every(({ to }) => to <= windowStart(this.#facts)) &&
        this.damaged.all.length === 0,
    };
    coverage.recordListing(spans, position);
    if (!await this.#commit()) this.#survey = { ...survey, isSettled: false };
  }

  /** Cluster time. Reading it closes no version, so an idle cluster writes nothing for it. */
  get #nowMs(): number {
    return this.#context.replica.versionNow / 1_000;
  }

  get #facts(): WindowFacts {
    return {
      ...this.#survey,
      schedule: this.#policy.schedule,
      nowMs: this.#nowMs,
      lifecycleRule: this.#context.lifecycleRule?.(),
      damage: this.#context.state().damage,
      damaged: this.damaged.all,
    };
  }

  #applyDeletion({ timeline, start }: Deletion, own: TimelineInventory | undefined): void {
    // A timeline that was dropped is only in the history of the previous survey, or the parent of the first part.
    const history = [...own?.history ?? [], ...this.#survey?.timeline?.history ?? []];
    const isOwn = timeline === undefined ||
      history.some(({ folder, parent }) =>
        folder === `${timeline}/` || parent?.timeline === timeline
      );
    if (!isOwn) return;
    if (typeof start !== "number") this.#expected = [];
    else {
      // The notice may precede the deletion.
      this.#keptFrom = Math.max(this.#keptFrom, Math.min(start, this.#context.state().position));
      this.#expected = partsSince(this.#expected, start);
    }
  }

  /** Tells whether a listing is late enough to have all uploads of earlier archivers. */
  #isExactAt(listedAtMs: number): boolean {
    return listedAtMs - (this.#context.consistentSinceMs ?? Infinity) >= staleListingMsMax;
  }

  /** Tells whether a gap is real, as opposed to the effect of a stale listing. */
  async #isCertain(
    { from, to }: Span,
    { listing, atMs, listedAtMs }: {
      readonly listing: ArchiveListing;
      readonly atMs: number;
      readonly listedAtMs: number;
    },
  ): Promise<boolean> {
    const { store, consistentStore } = this.#context;
    if (to / 1_000 <= atMs - staleListingMsMax || this.#isExactAt(listedAtMs)) return true;
    if (consistentStore !== undefined && from >= this.#startPosition) return true;
    if (this.#lost.some((known) => known.from <= from && from <= known.to)) return true;
    // Unlike a listing, a GET shows for certain that the object at the start of the gap is gone.
    const name = this.#firstSegments
      ?.filter((one) => one.job === undefined ? one.from <= from && from < one.to : one.to === from)
      .map((one) => segmentName(one) + (one.job === undefined ? "" : "manifest.json"))
      .find((name) => !listing.names.has(name));
    return name !== undefined && await store.get(name).catch(asCorruption) === undefined;
  }

  /** Extends the last span to the end of the log, unless a backlog was discarded in between. */
  #extended(spans: readonly Span[], position: number): readonly Span[] {
    const last = spans.at(-1);
    const { discardedThrough = 0 } = this.#context.state();
    const uploadedFrom = Math.max(discardedThrough, this.#context.uploadedFrom?.() ?? 0);
    if (last === undefined || last.to < uploadedFrom) return spans;
    return spans.with(-1, { from: last.from, to: Math.max(last.to, position) });
  }

  /** Lists the timeline's history, until no further metadata object is repaired. */
  async #list(
    store: ArchiveContext["store"],
  ): Promise<{ listing: ArchiveListing; inventory: readonly TimelineInventory[] }> {
    for (let count = 1;; count++) {
      const { rewrittenCount } = this.#metadata;
      const listing = await listArchive(store, this.#context.folder);
      for (const name of await this.#metadata.compare(listing)) {
        this.damaged.suspect({ name, reason: "" });
      }
      const inventory = await this.#readInventory(listing);
      const isCurrent = rewrittenCount === this.#metadata.rewrittenCount;
      if (isCurrent || count === listingCountMax) return { listing, inventory };
    }
  }

  /** Limits the loss of the newest configuration snapshot to the times until now. */
  #replaceLostSnapshot({ names }: ArchiveListing): void {
    const damaged = this.damaged.all.map(({ name }) => name);
    const newest = [...names, ...damaged]
      .filter((name) => name.startsWith(`${this.#context.folder}config/`)).sort().at(-1);
    const [{ baseName = newest } = {}] = configurationsIn([{ name: newest ?? "", sizeBytes: 0 }]);
    if (damaged.some((name) => name === newest || name === baseName)) {
      this.#context.renewConfiguration?.();
    }
  }

  /** Returns the gaps that no discarded backlog explains. An ancestor's archiver has marked its own. */
  #findLostLog(timeline: TimelineInventory, listing: ArchiveListing): Span[] {
    const lastDiscard = this.#lastDiscard(listing);
    const markers = [...listing.names].filter((name) => name.includes("/discarded/"));
    const isMarked = (gap: Span): boolean =>
      timeline.history.some(({ folder }) => listing.names.has(gapMarkerName(folder, gap))) ||
      markers.some((name) => covers([gap], lastDiscardIn([name])));
    const inherited = findLostLog(timeline, 0).filter((gap) =>
      gap.from < lastDiscard && gap.to <= this.#context.state().began.at && !isMarked(gap)
    );
    return [...inherited, ...findLostLog(timeline, lastDiscard)];
  }

  /** Evaluates a listing, after checking the objects that it or any reader has given reason to doubt. */
  async #readInventory(
    listing: ArchiveListing,
  ): Promise<readonly TimelineInventory[]> {
    const { store, folder, state } = this.#context;
    const options = { prefix: folder, listing, manifests: this.#manifests };
    const inventory = await readInventory(store, options);
    const since = windowStart(this.#facts);
    const backups = [...listing.segments, ...segmentsIn(listing.names, "verified")]
      .filter(({ job, to, folder }) => job && (to >= since || folder.includes("/kept/")));
    for (const backup of new Set(backups.map(segmentName))) {
      const tables = this.#manifests.get(backup)?.tables;
      const file = tables === undefined
        ? "manifest.json"
        : tables.find(({ name }) => !listing.names.has(backup + name))?.name;
      if (file !== undefined) this.damaged.suspect({ name: backup + file, reason: "" });
    }
    for (const kept of inventory) {
      const label = longTermNameOf(kept.folder);
      const name = `${kept.folder}point/${label}`;
      // The point is written last, so a listing that has it is not too stale.
      if (label === undefined || !listing.names.has(name)) continue;
      const point = await ifReadable(getRestorePoint(store, kept.folder, label));
      if (point !== undefined && !covers(kept.restorableSpans, point.version)) {
        this.damaged.suspect({ name, reason: "" });
      }
    }
    const timelines = new Set([
      ...listing.histories.values().flatMap((history) => history)
        .map((part) => timelineOf(part.folder)),
      ...timelinesOf(state()),
    ]);
    await this.damaged.update((name) => timelines.has(timelineOfObject(name)));
    const damagedObjects = this.damaged.all;
    if (damagedObjects.length === 0) return inventory;
    return await readInventory(store, { ...options, damagedObjects });
  }

  /** Returns the timeline's last drill. Until it has one, a failure in the nearest ancestor still counts. */
  async #lastDrill(
    store: ArchiveContext["store"],
    timeline: TimelineInventory | undefined,
  ): Promise<DrillReport | undefined> {
    const own = await lastDrill({ store, folder: this.#context.folder });
    if (own !== undefined) return own;
    for (const { folder } of timeline?.history.slice(0, -1).reverse() ?? []) {
      const inherited = await lastDrill({ store, folder });
      if (inherited !== undefined) return inherited.isPassed ? undefined : inherited;
    }
    return undefined;
  }

  /** Returns the version up to which gaps may be those of discarded backlogs, here or in an ancestor. */
  #lastDiscard({ names }: ArchiveListing): number {
    const { began, discardedThrough = 0 } = this.#context.state();
    const uploadedFrom = this.#context.uploadedFrom?.() ?? 0;
    const own = uploadedFrom > began.at ? uploadedFrom : 0;
    return Math.max(own, discardedThrough, lastDiscardIn(names));
  }

  /** Lets the archivers of later timelines tell a discarded backlog from lost segments. */
  async #markDiscard(listing: ArchiveListing): Promise<void> {
    const { store, folder } = this.#context;
    const version = this.#lastDiscard(listing);
    if (version <= lastDiscardIn(listing.names)) return;
    await store.put(discardMarkerName(folder, version), new Uint8Array()).catch(ignoreArchiveError);
  }

  /**
   * Lets a verification tell the gaps of discarded backlogs from losses, once backups have closed them. Release 0.6.0
   * records only the last discard, so every earlier gap that the verdict excuses is marked too.
   */
  async #markGaps(
    listing: ArchiveListing,
    { spans, losses }: Readonly<Record<"spans" | "losses", readonly Span[]>>,
  ): Promise<void> {
    const { store, folder } = this.#context;
    const version = this.#lastDiscard(listing);
    const log = listing.segments.filter((one) => one.folder === folder && one.job === undefined);
    const since = Math.min(version, windowStart(this.#facts));
    for (const gap of gapsOf(log, spans)) {
      if (gap.from >= version || gap.to < since || !covers(spans, gap.to)) continue;
      if (losses.some(({ from, to }) => from <= gap.to && gap.from <= to)) continue;
      const name = gapMarkerName(folder, gap);
      if (listing.names.has(name)) continue;
      await store.put(name, new Uint8Array()).catch(ignoreArchiveError);
    }
  }

  /** Commits the findings if they have changed. Returns false if that has failed. */
  async #commit(): Promise<boolean> {
    const { past, window: committed } = this.#context.state();
    const record: WindowRecord = {
      past,
      expected: this.#expected,
      lost: this.#lost,
      damaged: this.damaged.all,
      threats: this.threats ?? [],
      lastDrill: this.#survey?.lastDrill ?? committed?.lastDrill,
    };
    // The end of the last span follows from the position, unless a backlog is discarded.
    const textOf = (one: WindowRecord): string =>
      JSON.stringify({ ...one, expected: one.expected.flatMap(Object.values).slice(0, -1) });
    if (committed !== undefined && textOf(record) === textOf(committed)) return true;
    const commit = this.#context.commitWindow?.(record) ?? Promise.resolve();
    return await commit.then(() => true, ignore(ShardError)) ?? false;
  }
}

function partsSince(spans: readonly Span[], version: number): Span[] {
  return spans.filter(({ to }) => to >= version).map(({ from, to }) => ({
    from: Math.max(from, version),
    to,
  }));
}

/** What a verdict follows from. */
export interface VerdictFacts {
  readonly threats: readonly string[];
  /** Undefined before the first survey. */
  readonly spans: readonly Span[] | undefined;
  /** True if the last survey has succeeded, and the log is being shipped. */
  readonly isCurrent: boolean;
  readonly isProtected: boolean;
  readonly lastDrill: Pick<DrillReport, "isPassed" | "reason"> | undefined;
  readonly damaged: NonNullable<ArchiveState["window"]>["damaged"];
}

/** Returns the verdict. A failed drill and an unprotected end have problems of their own, so only it lists them as threats. */
export function windowVerdict(facts: VerdictFacts): WindowVerdict {
  const { spans = [], isCurrent, isProtected, lastDrill, damaged } = facts;
  const threats = [...facts.threats];
  const end = spans.at(-1)?.to;
  if (lastDrill?.isPassed === false) {
    threats.push(`the last test restore failed: ${lastDrill.reason}`);
  }
  if (isCurrent && !isProtected && end !== undefined) {
    threats.push(`the times after ${timeOf(end)} cannot be restored until the next full backup`);
  }
  const known = end === undefined ? "none" : "restorable";
  const isKnown = isCurrent && facts.spans !== undefined;
  const state = threats.length > 0 ? "threatened" : isKnown ? known : "unknown";
  return { state, spans, threats, damaged };
}
