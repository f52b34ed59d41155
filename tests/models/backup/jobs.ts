/**
 * Work on the archive. Each job gives way between two steps: it may be killed there, sleep for long and come back,
 * and there may be two of each.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import {
  findRoute,
  isBaseBackup,
  type Segment,
  segmentName,
} from "../../../storage/archive/segment.ts";
import type { Archive, Cluster, Member, Write } from "./cluster.ts";
import { has } from "./mistakes.ts";
import type { PendingLog } from "./pending.ts";
import {
  type Content,
  folderOf,
  listPieces,
  parseName,
  partName,
  readPiece,
  unite,
} from "./repository.ts";
import type { Store } from "./store.ts";

/** Promises to the operator about one past. */
export interface Promises {
  /** All up to here is archived, but for the gaps. */
  archivedTo: number;
  /** Versions that were let go. */
  readonly gaps: Set<number>;
  /** Versions of full backups. */
  readonly fulls: Set<number>;
  /** Moments that `keep` has put aside. */
  readonly kept: Set<number>;
  /** Moments before it were given up by `expire`. */
  from: number;
}

/** All that jobs of one cluster work with. */
export interface Setting {
  readonly cluster: Cluster;
  readonly store: Store<Content>;
  readonly random: Random;
  promisesOf(past: number): Promises;
  /** Returns a number that no other job, claim or cluster has. */
  newId(): number;
  /** Returns a past that was never used. */
  newPast(): number;
  /** Is told of a state that a standby cluster shows its readers. */
  showStandby(past: number, at: number, state: ReadonlyMap<number, Write>): void;
  /** Is told that a piece of the log is put: from now on the past is that of this cluster. */
  shipping(past: number): void;
  /** The claim that has made a piece of the log, by its name: it stands in the piece. */
  readonly makers: Map<string, number>;
  readonly pendingLogs: PendingLog[];
  /** Reports that a pending log has been written up to a version. */
  pendingWritten(log: PendingLog, to: number): void;
  /** Returns the time, in steps. */
  now(): number;
  /** Returns whether a new past has a reason that nobody in the cluster can know. */
  mayDiffer(): boolean;
}

/** A job under way. */
export type Job = Generator<void, void, void>;

/** So many steps stand for 70 s. */
const watchSteps = 60;
/** After so long without a put, an archiver looks at the log before the next one. */
const quietSteps = 40;

/** So many claims are remembered. */
const claimCountMax = 200;

/** Returns the state if the member is the archiver by a claim of this life. */
function ownArchive({ cluster }: Setting, member: Member): Archive | undefined {
  const archive = cluster.archiveAt(member);
  if (archive?.archiverId !== member.id) return undefined;
  return archive.claims.at(-1) === member.claimed || has("old_state_trusted") ? archive : undefined;
}

/** Returns it if the archive was compared with the cluster as well. */
function comparedArchive(setting: Setting, member: Member): Archive | undefined {
  const archive = ownArchive(setting, member);
  return archive?.isCompared === true ? archive : undefined;
}

/** Is the archiver for as long as nobody else is. */
export function* ship(setting: Setting, member: Member): Job {
  const { cluster, random } = setting;
  member.claimed = 0;
  yield* claim(setting, member);
  const compared = yield* compare(setting, member);
  let archive = comparedArchive(setting, member);
  if (archive === undefined) return;
  const { past, epoch, gapFrom, gapTo } = archive;
  let from = archive.position;
  let seen = from === gapTo ? gapFrom : compared?.to ?? from;
  let putAt: number | undefined;
  while (archive !== undefined && archive.past === past && archive.epoch === epoch) {
    yield;
    const to = cluster.closedVersion(member);
    if (to > from) {
      const writes = yield* readLog(setting, member, { from, to });
      if (writes === undefined) {
        // A leader that did not know of the archive has let VACUUM go on.
        if (has("gap_hidden")) from = to;
        else yield* passOver(setting, { member, from });
        from = Math.max(from, ownArchive(setting, member)?.position ?? 0);
      } else {
        if (has("position_first")) yield* move(setting, member, { past, to });
        const claims = putAt === undefined ? ownClaims(archive) : archive.claims;
        const span = { from, to };
        const isOurs = yield* putPiece(setting, { archive, claims, span, writes, putAt, seen });
        // After a cold start, it may also be what an archiver before this one had on its way.
        const isForced = compared?.isCold === true || archive.coldClaim !== 0;
        if (!isOurs) return yield* beginPast(setting, member, { isForced });
        putAt = setting.now();
        seen = Math.max(seen, to);
        from = to;
      }
    }
    // The position may lag: then the next archiver ships some of it again.
    if (random.below(3) > 0) yield* move(setting, member, { past, to: from });
    archive = comparedArchive(setting, member);
  }
}

/** Returns the claims that no clone of the disks has. Once something was shipped, a clone would have seen it. */
function ownClaims({ claims, coldClaim }: Archive): readonly number[] {
  return claims.slice(Math.max(0, claims.indexOf(coldClaim)));
}

/**
 * Puts a piece. Who has put nothing for long looks first: another cluster, on clones of the disks, may have taken the
 * past for abandoned. Then it returns false.
 */
function* putPiece(
  setting: Setting,
  { archive, claims, span, writes, putAt = -Infinity, seen }: {
    readonly archive: Archive;
    /** Those of which pieces may be there. */
    readonly claims: readonly number[];
    readonly span: { readonly from: number; readonly to: number };
    readonly writes: readonly Write[];
    readonly putAt: number | undefined;
    /** The end of all that was compared or put. */
    readonly seen: number;
  },
): Generator<void, boolean, void> {
  const { store, now } = setting;
  const folder = folderOf(archive.past);
  const own = archive.claims.at(-1) ?? 0;
  const name = segmentName({ ...span, folder, job: undefined });
  for (;;) {
    const isQuiet = now() - putAt > quietSteps && !has("unlooked");
    const known = [...claims, own];
    const stranger = { past: archive.past, claims: known, after: seen };
    if (isQuiet && hasStrangers(setting, stranger)) return false;
    setting.shipping(archive.past);
    setting.makers.set(name, own);
    if (store.put(name, writes)) return true;
    yield;
  }
}

/** Tells whether there are pieces of another cluster that end behind a version. */
function hasStrangers(
  { store, makers }: Setting,
  { past, claims, after }: Pick<Archive, "past" | "claims"> & { readonly after: number },
): boolean {
  return listPieces(store, folderOf(past), { isFresh: true }).some((piece) =>
    piece.job === undefined && piece.to > after &&
    !claims.includes(makers.get(segmentName(piece)) ?? 0)
  );
}

/** Declares a gap where VACUUM has been, unless the position is there already. */
function* passOver(
  setting: Setting,
  { member, from }: { readonly member: Member; readonly from: number },
): Job {
  const { cluster } = setting;
  yield;
  cluster.learn(member);
  const archive = ownArchive(setting, member);
  if (archive === undefined || archive.position > from) return;
  if (cluster.passedTo <= from) throw new Error(`VACUUM has passed the position ${from}`);
  yield* letGo(setting, member);
}

/** Makes the member the archiver, unless another one was faster. A claim whose answer was lost is not its own. */
function* claim(setting: Setting, member: Member): Job {
  const { cluster } = setting;
  for (let tries = 0; tries < 5 && ownArchive(setting, member) === undefined; tries++) {
    const seen = cluster.archiveAt(member)?.epoch ?? 0;
    const position = cluster.closedVersion(member);
    const id = setting.newId();
    yield;
    const isMine = cluster.propose(member, (archive) => {
      if ((archive?.epoch ?? 0) !== seen) return undefined;
      const claims = [...(archive?.claims ?? []), id].slice(-claimCountMax);
      const claimed = { archiverId: member.id, epoch: seen + 1, claims };
      if (archive !== undefined) return { ...archive, ...claimed, isCompared: false };
      return { ...claimed, ...newPast(setting, position) };
    });
    if (isMine) member.claimed = id;
  }
}

function* move(
  { cluster }: Setting,
  member: Member,
  { past, to }: { readonly past: number; readonly to: number },
): Job {
  yield;
  cluster.propose(member, (archive) => {
    if (archive === undefined || archive.past !== past || archive.position >= to) return undefined;
    return { ...archive, position: to, movedAt: cluster.clock, coldClaim: 0 };
  });
}

/**
 * The log beyond the position must be the same as in the cluster. If not, the cluster has lost commits, and
 * another past begins. Returns up to where it was compared, and whether that was after a start of all members.
 */
function* compare(
  setting: Setting,
  member: Member,
): Generator<void, { readonly to: number; readonly isCold: boolean } | undefined, void> {
  const { cluster, store } = setting;
  const first = ownArchive(setting, member);
  if (first === undefined || first.isCompared) return undefined;
  const isCold = first.movedAt <= cluster.startedAt;
  if (isCold && (yield* isShared(setting, first, shipPending(setting, member, first)))) {
    yield* beginPast(setting, member, { seen: first });
    return undefined;
  }
  for (;;) {
    yield;
    const archive = ownArchive(setting, member);
    if (archive === undefined || archive.isCompared) return undefined;
    const { past, position: from, gapFrom, gapTo, epoch } = archive;
    // Nothing was shipped since the last gap: somebody else may have shipped in it.
    const after = from === gapTo ? gapFrom : from;
    let isSame = has("uncompared") || !hasStrangers(setting, { ...archive, after });
    const pieces = listPieces(store, folderOf(past), { isFresh: true })
      .filter(({ job, to }) => job === undefined && to > from);
    const to = Math.max(from, ...pieces.map((piece) => piece.to));
    if (isSame && to > from && !has("uncompared")) {
      const { steps, reached } = findRoute(pieces, { from, to });
      const contents = steps.map((step) => readPiece(store, step));
      const here = yield* readLog(setting, member, { from, to });
      const there = contents.flatMap((writes) => writes ?? [])
        .filter(({ version }) => version > from);
      isSame = reached === to && !contents.includes(undefined) && here !== undefined &&
        namesOf(here) === namesOf(there);
    }
    if (!isSame) {
      // Refused where the position has moved: then the two are compared again.
      yield* beginPast(setting, member, { seen: archive });
      continue;
    }
    const isKnown = cluster.propose(member, (archive) => {
      if (archive?.epoch !== epoch) return undefined;
      const coldClaim = isCold ? archive.claims.at(-1) ?? 0 : archive.coldClaim;
      return { ...archive, isCompared: true, movedAt: cluster.clock, coldClaim };
    });
    if (isKnown) return { to, isCold };
  }
}

function namesOf(writes: readonly Write[]): string {
  return [...new Set(writes.map(({ key, version }) => `${version}/${key}`))].sort().join();
}

/** Looks for 70 s whether another cluster ships into the past: these may be its disks, cloned. */
function* isShared(
  { cluster, store, now }: Setting,
  { past }: Archive,
  pending: Job,
): Generator<void, boolean, void> {
  const end = now() + watchSteps;
  while (now() < end && !has("unwatched")) {
    pending.next();
    yield;
  }
  pending.return();
  return !has("unwatched") && listPieces(store, folderOf(past), { isFresh: true })
    .some(({ job, to }) => job === undefined && to > cluster.startedAt);
}

/** Archives into a private log while the timeline is watched. The position does not move. */
function* shipPending(setting: Setting, member: Member, { past, position, gapTo }: Archive): Job {
  const { cluster, store, pendingLogs } = setting;
  // No backup leads to the end of a gap.
  if (position === gapTo) return;
  const folder = folderOf(past);
  const tail = listPieces(store, folder, { isFresh: true }).filter(({ job }) => job === undefined);
  const { steps, reached } = findRoute(tail, { from: position, to: Infinity });
  const there = steps.flatMap((step) => readPiece(store, step) ?? [])
    .filter(({ version }) => version > position);
  const here = yield* readLog(setting, member, { from: position, to: reached });
  const contentOf = (writes: readonly Write[]) =>
    [...new Set(writes.map(({ key, version, value }) => `${version}/${key}=${value}`))].sort()
      .join();
  const isSame = here !== undefined && contentOf(here) === contentOf(there);
  const base = isSame || has("pending_uncompared") ? reached : position;
  const other = has("pending_shared") ? pendingLogs.find((log) => log.past === past) : undefined;
  const log = { past, base, truth: cluster.truth, pieces: other?.pieces ?? new Map() };
  pendingLogs.push(log);
  for (let from = base;;) {
    const to = cluster.closedVersion(member);
    if (to > from) {
      const writes = yield* readLog(setting, member, { from, to });
      if (writes === undefined) return;
      log.pieces.set({ folder, from, to, job: undefined }, writes);
      setting.pendingWritten(log, to);
      from = to;
    }
    yield;
  }
}

/** The store was away for too long: VACUUM goes on, and a gap stays. */
export function* letGo(setting: Setting, member: Member): Job {
  const { cluster } = setting;
  const seen = ownArchive(setting, member);
  if (seen === undefined) return;
  if (!seen.isCompared && !has("let_go_uncompared")) {
    return yield* beginPast(setting, member, { isForced: true });
  }
  const to = cluster.closedVersion(member);
  yield;
  cluster.propose(member, (archive) => {
    const isSame = archive?.epoch === seen.epoch && archive.position === seen.position;
    if (!isSame || seen.position >= to) return undefined;
    noteGap(setting, { past: archive.past, from: archive.position, to });
    // Nothing was shipped between two gaps that touch: it is one.
    const gapFrom = archive.position === archive.gapTo ? archive.gapFrom : archive.position;
    return { ...archive, gapFrom, gapTo: to, position: to, movedAt: cluster.clock };
  });
}

/**
 * A folder of its own, which begins with a gap up to now.
 *
 * @param options.seen Nothing happens if the state has changed since.
 * @param options.isForced Set if nobody can know whether that is necessary.
 */
function* beginPast(
  setting: Setting,
  member: Member,
  { seen = ownArchive(setting, member), isForced = false }: {
    readonly seen?: Archive;
    readonly isForced?: boolean;
  } = {},
): Job {
  const { cluster } = setting;
  if (seen === undefined) return;
  const { past, epoch, position } = seen;
  const closed = cluster.closedVersion(member);
  yield;
  cluster.propose(member, (archive) => {
    const isSame = archive?.past === past && archive.epoch === epoch &&
      archive.position === position;
    if (!isSame) return undefined;
    const isNeeded = isForced || setting.mayDiffer();
    if (!isNeeded) throw new Error(`a past ends at ${position} for nothing`);
    // A position never falls: VACUUM has followed it.
    return { ...archive, ...newPast(setting, Math.max(position, closed)) };
  });
}

function newPast(
  setting: Setting,
  position: number,
): Omit<Archive, "archiverId" | "epoch" | "claims"> {
  const past = setting.newPast();
  noteGap(setting, { past, from: 0, to: position });
  const movedAt = setting.cluster.clock;
  return { past, position, gapFrom: 0, gapTo: position, isCompared: true, movedAt, coldClaim: 0 };
}

function noteGap(
  { promisesOf }: Setting,
  { past, from, to }: { readonly past: number; readonly from: number; readonly to: number },
): void {
  const { gaps } = promisesOf(past);
  for (let version = from + 1; version <= to; version++) gaps.add(version);
}

/** Reads the writes in (from, to] of all shards on a member; undefined where VACUUM has been. */
function* readLog(
  { cluster }: Setting,
  member: Member,
  span: { readonly from: number; readonly to: number },
): Generator<void, readonly Write[] | undefined, void> {
  for (;;) {
    while (cluster.closedVersion(member) < span.to) yield;
    const hold = cluster.hold(member, span.from);
    if (hold === undefined) return undefined;
    const writes: Write[] = [];
    try {
      for (let place = 0; place < cluster.shardCount; place++) {
        yield;
        writes.push(...cluster.changes(member, place, span));
      }
    } finally {
      member.holds.delete(hold);
    }
    // It may have ended because another tree has taken the place of this one: that is no gap.
    if (cluster.release(member, hold) || has("horizon_read_once")) return writes;
  }
}

/** Backs all up, as of now. */
export function* backUpFull(setting: Setting, member: Member): Job {
  const { cluster } = setting;
  const archive = comparedArchive(setting, member);
  if (archive === undefined) return;
  const { past } = archive;
  const at = cluster.closedVersion(member);
  const hold = cluster.hold(member, at);
  if (hold === undefined || at === 0) return;
  const writes: Write[] = [];
  for (let place = 0; place < cluster.shardCount; place++) {
    yield;
    writes.push(...cluster.content(member, place));
  }
  if (!cluster.release(member, hold) && !has("full_unheld")) return;
  // So that nothing in the archive is ever beyond its log.
  while ((cluster.archiveAt(member)?.position ?? 0) <= at && !has("full_beyond")) yield;
  const now = cluster.archiveAt(member);
  if (now === undefined || now.past !== past || now.gapTo > at) return;
  const piece = { folder: folderOf(past), from: 0, to: at, job: String(setting.newId()) };
  yield* putBackup(setting, piece, writes);
  if (readPiece(setting.store, piece) !== undefined) setting.promisesOf(past).fulls.add(at);
}

/** Backs up all that is newer than the last backup, or than the last full one. Reads the archive only. */
export function* backUpNewer(setting: Setting, member: Member): Job {
  const { store, random } = setting;
  const archive = comparedArchive(setting, member);
  if (archive === undefined) return;
  const folder = folderOf(archive.past);
  const pieces = listPieces(store, folder);
  const isDifferential = random.below(2) === 0;
  const bases = pieces.filter((piece) =>
    isBaseBackup(piece) || (piece.job !== undefined && !isDifferential)
  );
  if (bases.length === 0) return;
  const from = Math.max(...bases.map(({ to }) => to));
  // Never beyond the position: what lies there may have to be compared.
  const { steps, reached: to } = findRoute(pieces, { from, to: archive.position });
  if (to <= from) return;
  const contents: (readonly Write[])[] = [];
  for (const step of steps) {
    yield;
    const writes = readPiece(store, step);
    if (writes === undefined) return;
    contents.push(writes);
  }
  const newest = [...unite(contents, { from, to }).values()];
  const writes = newest.filter(({ value }) => value !== undefined || !has("deletes_left_out"));
  yield* putBackup(setting, { folder, from, to, job: String(setting.newId()) }, writes);
}

/** Makes one large piece of the log out of small ones. */
export function* gather(setting: Setting, member: Member): Job {
  const { store, random } = setting;
  const archive = comparedArchive(setting, member);
  if (archive === undefined) return;
  const folder = folderOf(archive.past);
  const pieces = listPieces(store, folder).filter(({ job }) => job === undefined);
  if (pieces.length < 2) return;
  const { from } = pieces[random.below(pieces.length)];
  let { steps, reached: to } = findRoute(pieces, { from, to: Infinity });
  if (has("gap_gathered")) {
    steps = pieces.filter((piece) => piece.from >= from);
    to = Math.max(...steps.map((piece) => piece.to));
  }
  if (steps.length < 2) return;
  const contents: (readonly Write[])[] = [];
  for (const step of steps) {
    yield;
    const writes = readPiece(store, step);
    if (writes === undefined) return;
    contents.push(writes.filter(({ version }) => version > from));
  }
  const newest = has("gathered_newest") ? [...unite(contents, { from, to }).values()] : undefined;
  const writes = newest ?? contents.flat();
  const large = segmentName({ folder, from, to, job: undefined });
  setting.makers.set(large, archive.claims.at(-1) ?? 0);
  if (!has("gathered_early")) yield* put(setting, large, writes);
  for (const piece of pieces) {
    if (piece.from < from || piece.to > to || segmentName(piece) === large) continue;
    yield;
    while (!store.delete(segmentName(piece))) yield;
  }
  if (has("gathered_early")) yield* put(setting, large, writes);
}

/** Reads a backup back, and leaves a mark beside it. */
export function* verify(setting: Setting, member: Member): Job {
  const { store, random, cluster } = setting;
  const archive = cluster.archiveAt(member);
  if (archive === undefined) return;
  const folder = folderOf(archive.past);
  const backups = listPieces(store, folder).filter(({ job }) => job !== undefined);
  if (backups.length === 0) return;
  const piece = backups[random.below(backups.length)];
  yield;
  if (readPiece(store, piece) === undefined) return;
  yield* put(setting, partName(piece, "verified"), []);
}

/** Deletes what no promised moment needs. */
export function* expire(setting: Setting, member: Member): Job {
  const { store, random, cluster } = setting;
  const archive = cluster.archiveAt(member);
  if (archive === undefined) return;
  const { past } = archive;
  const folder = folderOf(past);
  const mark = has("expire_unread") ? undefined : "verified";
  const pieces = listPieces(store, folder, { mark });
  // Time is counted back from the newest moment in the archive, never by a clock.
  const newest = Math.max(0, ...pieces.map(({ to }) => to));
  const windowStart = newest - 1 - random.below(20);
  const backups = pieces.filter(({ job }) => job !== undefined);
  const limit = has("expire_newest") ? newest : windowStart;
  const { steps: [full], reached } = findRoute(backups, { from: 0, to: limit });
  if (full === undefined) return;
  const promises = setting.promisesOf(past);
  promises.from = Math.max(promises.from, windowStart);
  const logEnd = has("expire_to_window") ? windowStart : reached;
  const isGone = ({ job, from, to }: Segment): boolean => {
    const end = has("expire_by_start") ? from : to;
    return job === undefined ? end <= logEnd : end < full.to;
  };
  const gone = [`${folder}log/`, `${folder}backup/`].flatMap((place) => store.list(place))
    .filter((name) => isGone(parseName(name).segment));
  // Manifests first, seen or not, so that nothing is listed of which a part is gone.
  const manifests = new Set<string>();
  for (const name of gone) {
    const { segment: piece } = parseName(name);
    if (piece.job !== undefined) manifests.add(partName(piece));
  }
  for (const name of [...manifests, ...gone]) {
    yield;
    while (!store.delete(name)) yield;
  }
}

/** Puts a moment aside: an archive in small, which `expire` does not know. */
export function* keep(setting: Setting, member: Member): Job {
  const { store, random, cluster } = setting;
  const archive = cluster.archiveAt(member);
  if (archive === undefined) return;
  const to = 1 + random.below(1 + archive.position);
  const folder = folderOf(archive.past);
  const { steps, reached } = findRoute(listPieces(store, folder), { from: 0, to });
  if (reached !== to) return;
  for (const step of steps) {
    yield;
    const writes = readPiece(store, step);
    if (writes === undefined) return;
    const job = step.job === undefined ? undefined : String(setting.newId());
    const copy = { ...step, folder: `${folder}kept/${to}/`, job };
    if (job === undefined) yield* put(setting, segmentName(copy), writes);
    else yield* putBackup(setting, copy, writes);
    if (readPiece(store, copy) === undefined) return;
  }
  setting.promisesOf(archive.past).kept.add(to);
}

/** A standby cluster: takes over piece by piece, for ever. */
export function* standBy(setting: Setting, member: Member): Job {
  const { store, cluster } = setting;
  const archive = cluster.archiveAt(member);
  if (archive === undefined) return;
  const { past } = archive;
  let at = 0;
  let state = new Map<number, Write>();
  for (;;) {
    yield;
    const pieces = listPieces(store, folderOf(past));
    let { steps: [step] } = findRoute(pieces, { from: at, to: Infinity });
    if (step === undefined) {
      // Behind a gap it begins anew, where that gets it further.
      [step] = findRoute(pieces, { from: 0, to: Infinity }).steps;
      if (step === undefined || step.to <= at) continue;
      at = 0;
      state = new Map();
    }
    const writes = readPiece(store, step);
    if (writes === undefined) continue;
    for (const [key, write] of unite([writes], { from: at, to: step.to })) state.set(key, write);
    at = step.to;
    setting.showStandby(past, at, state);
  }
}

function* putBackup(setting: Setting, piece: Segment, writes: readonly Write[]): Job {
  const middle = Math.ceil(writes.length / 2);
  const tables = [partName(piece, "1.sst"), partName(piece, "2.sst")];
  if (has("manifest_first")) yield* put(setting, partName(piece), tables);
  yield* put(setting, tables[0], writes.slice(0, middle), { mayVanish: true });
  yield* put(setting, tables[1], writes.slice(middle), { mayVanish: true });
  yield* put(setting, partName(piece), tables);
}

function* put(
  { store }: Setting,
  name: string,
  content: Content,
  options?: { mayVanish: boolean },
): Job {
  while (!store.put(name, content, options)) yield;
}
