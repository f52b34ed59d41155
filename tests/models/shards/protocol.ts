/**
 * A model of cross-shard transactions (`sharding/router/`, `sharding/shard/`): one timestamp
 * oracle, a few groups and a few operations. `explore.ts` tries every interleaving, and `main.ts
 * NAME` runs one scenario or mutant. `tests/mutation/mistake_bugs.ts` applies the same mutants to
 * the real code. `rounds.ts` models the transactions that share their locks under contention.
 *
 * ```
 * oracle   issues increasing versions; a new one starts above the last window
 * group    versioned, unapplied entries ─▶ values, locks, decisions
 * crash    of a leader: any prefix of its entries survives, its memory does not
 * move     a range goes to another group: no new locks, cede, own
 * ```
 *
 * Operations start as late and return as early as possible, which constrains their order the most.
 *
 * Properties:
 * - Client histories are strictly serializable, and versions agree with that order.
 * - A transaction commits at one version in all its groups or in none. No acknowledged write is
 *   lost, no request runs twice, and data read as settled never changes.
 * - No entry commits at or below a closed version, and settled versions never decrease.
 * - Every state can progress without a crash, and there are no cycles, so termination needs no
 *   fairness.
 *
 * Raft is assumed: logs apply in order, and a deposed leader commits nothing. Horizons, range
 * deletes, copying a moved range and the duration of the oracle's window are omitted. A command
 * enters the log when it draws its version. The code may therefore reorder calls and queued
 * proposals, but never a batch that has requested its versions.
 *
 * Each of these rules has a mutant that shows why it is needed:
 * - A first attempt never waits for locks; retries lock in group order, home included. Otherwise
 *   transactions deadlock.
 * - Home decides even if a check failed elsewhere. Otherwise a retry sees its own first attempt and
 *   reports that nothing happened.
 * - A recorded rejection is not a commit. Otherwise half of a rejected transaction is written.
 * - An attempt commits only in the term in which it began. Another leader may have released its
 *   locks.
 * - An attempt is tracked by its own ID, not its request's. Otherwise a retry waits forever for the
 *   first attempt's locks.
 * - A get reads the newest version, not the closed one, which a lock on another key can hold below
 *   an acknowledged put.
 * - A single-group list waits for existing locks, then reads at the version closed by then.
 *   Otherwise it misses a put or the transaction that it waited for.
 * - A deciding transaction does not queue behind the waiters for its keys, which would deadlock.
 * - A leader closes a version only if it has led in one term since the request. Otherwise its
 *   successor can commit below it.
 *
 * Known limit: values written by one transaction expire at one version in every list, but gets in
 * different groups may disagree for some milliseconds.
 *
 * @module
 */
import type { Model, Step } from "./explore.ts";
import { isStrictlySerializable, type Seen } from "./history.ts";
import type { Mistake, Scenario } from "./scenario.ts";
import {
  type Attempt,
  clone,
  type Entry,
  Kind,
  type Message,
  nameOf,
  type OperationState,
  Phase,
  type Place,
  type State,
  withItem,
} from "./state.ts";

const pipeSizeMax = 2;
const windowSize = 2;
/** Writer of the values that expire. */
const firstWriter = 30;

type Steps = Generator<Step<State>, void>;

/** Returns a scenario as a machine, with a mistake planted in it. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  const { operations: specs, expiring = [], moving } = scenario;
  const groupCount = Math.max(...scenario.owners, moving?.to ?? 0) + 1;
  const keysOf = specs.map(({ reads, writes, absent }) => maskOf([...reads, ...writes, ...absent]));
  const writtenBy = specs.map(({ writes }) => maskOf(writes));
  /** The key beside which the decision stands. */
  const firstKeyOf = specs.map(({ reads, writes, absent }) => [...writes, ...absent, ...reads][0]);
  const identityOf = specs.map(({ repeats }, op) => repeats ?? op);
  const has = (planted: Mistake) => planted === mistake;
  let broken: string | undefined;

  // State

  function keysIn({ cells }: State, at: number): number {
    return maskOf(cells.flatMap(({ owner }, key) => owner === at ? [key] : []));
  }

  function homeOf({ cells }: State, op: number): number {
    return cells[firstKeyOf[op]].owner;
  }

  /**
   * Returns who has written the value of a key; 0 for nobody.
   *
   * @param time Decides what has expired.
   */
  function writerAt({ cells, due }: State, key: number, version: number, time = version): number {
    const [, writer] = cells[key].values.findLast((value) => value[0] <= version) ?? [0, 0];
    return writer === firstWriter && due > 0 && due <= time ? 0 : writer;
  }

  /** Returns the version up to which nothing changes: the closed one, or below the oldest lock to write. */
  function settledOf({ groups, cells }: State, at: number): number {
    let settled = groups[at].closed;
    for (const { owner, locks } of cells) {
      for (const { isWrite, version } of owner === at ? locks : []) {
        if (isWrite) settled = Math.min(settled, version - 1);
      }
    }
    return settled;
  }

  /** Tells whether others hold locks that an attempt cannot pass. */
  function isLocked({ cells }: State, keys: number, { op, attempt }: Attempt): boolean {
    return cells.some(({ locks }, key) =>
      (keys & 1 << key) !== 0 &&
      locks.some((lock) =>
        (lock.isWrite || (writtenBy[op] & 1 << key) !== 0) &&
        (lock.op !== op || lock.attempt !== attempt)
      )
    );
  }

  function draw({ oracle }: State): number {
    oracle.last++;
    if (oracle.last > oracle.end) oracle.end = oracle.last + windowSize - 1;
    return oracle.last;
  }

  function call(state: State, op: number): OperationState {
    const operation = state.operations[op];
    if (operation.before < 0) operation.before = state.answered;
    return operation;
  }

  function answer(state: State, op: number, answered: Partial<OperationState> = {}): void {
    const nothing = { attempt: 0, done: 0, wait: 0, isOrdered: false };
    Object.assign(state.operations[op], nothing, answered, { phase: Phase.ended });
    leave(state, op);
    state.answered |= 1 << op;
  }

  // Changes

  /** Gives an entry its version and puts it into the pipe of a group. */
  function* seal(
    state: State,
    label: string,
    entry: Omit<Message, "outcome"> & { readonly keys: number; readonly outcome?: number },
    prepare: (next: State) => void = () => {},
  ): Steps {
    const { at, kind, op, attempt, keys, outcome = 0 } = entry;
    if (state.groups[at].pipe.length >= pipeSizeMax) return;
    for (const isOld of state.oracle.oldLast < state.oracle.oldEnd ? [false, true] : [false]) {
      const next = clone(state);
      prepare(next);
      const group = next.groups[at];
      const last = Math.max(group.closed, group.pipe.at(-1)?.version ?? 0);
      let version = group.ahead;
      if (has("own_clocks")) version = last + 1;
      else if (isOld) version = ++next.oracle.oldLast;
      else if (version === 0) version = draw(next);
      group.ahead = 0;
      if (version <= last && mistake === undefined) broken = `${version} is drawn after ${last}`;
      // A leader never seals at or below what it has sealed or closed: it asks again.
      while (version <= last) version = draw(next);
      group.pipe = [...group.pipe, { kind, op, attempt, keys, outcome, version }];
      yield { label: `${label}, at ${version} in group ${at}`, state: next };
    }
  }

  /** Returns the keys that an attempt still has to prepare. */
  function unprepared(state: State, op: number): number {
    const { done, isOrdered } = state.operations[op];
    const atHome = keysIn(state, homeOf(state, op));
    if ((keysOf[op] & ~atHome) === 0) return 0;
    return keysOf[op] & ~done & (isOrdered && !has("home_not_locked") ? ~0 : ~atHome);
  }

  /** Returns the groups that an attempt prepares now: all of them at first, later one after the other. */
  function preparing(state: State, op: number): number[] {
    const left = unprepared(state, op);
    const places = state.groups.keys().filter((at) => (left & keysIn(state, at)) !== 0).toArray();
    if (!state.operations[op].isOrdered) return places;
    if (has("order_of_keys") && places.includes(homeOf(state, op))) return [homeOf(state, op)];
    return places.slice(0, 1);
  }

  function isSent({ pipe }: State["groups"][number], { op, attempt }: Attempt): boolean {
    return pipe.some((entry) =>
      entry.kind === Kind.prepare && entry.op === op && entry.attempt === attempt
    );
  }

  /** Gives an attempt up. Its locks are left to those who ask what became of it. */
  function beginAnew(state: State, op: number, isOrdered: boolean, answeredBy = -1): void {
    const operation = state.operations[op];
    const { attempt } = operation;
    for (const at of scenario.isSlow === true ? preparing(state, op) : []) {
      if (at === answeredBy || at === homeOf(state, op)) continue;
      if (isSent(state.groups[at], { op, attempt })) continue;
      // The prepare was sent, and arrives after it was given up.
      const message = { kind: Kind.prepare, op, attempt, at, outcome: 0 };
      state.messages = withItem(state.messages, message);
    }
    leave(state, op);
    Object.assign(operation, {
      phase: Phase.open,
      attempt: has("attempt_reused") ? attempt : attempt + 1,
      isOrdered,
      done: 0,
      found: operation.found.map(() => 0),
      isRefused: false,
    });
  }

  function givenUp(state: State, op: number, isOrdered: boolean, answeredBy?: number): Step<State> {
    const next = clone(state);
    beginAnew(next, op, isOrdered, answeredBy);
    return { label: `${op} gives up and begins anew`, state: next };
  }

  function* change(state: State, op: number): Steps {
    const { phase, attempt, done, isOrdered, isRefused } = state.operations[op];
    const home = homeOf(state, op);
    if (phase !== Phase.open || home < 0) return;
    const isHolding = done !== 0 || state.groups.some((group) => isSent(group, { op, attempt }));
    const decision = decisionOf(state, op);
    if (decision !== undefined && !isHolding) {
      const next = clone(state);
      call(next, op);
      const { version, found } = decision;
      answer(next, op, { version, found, isRefused: decision.isRefused });
      return yield { label: `${op} is remembered`, state: next };
    }

    const waits = isOrdered || has("first_attempt_waits");
    const left = unprepared(state, op);
    // Nobody who holds a lock waits for a range that moves.
    if ((left & ~lockable(state)) !== 0 && !has("waits_for_move")) {
      if (isHolding) yield givenUp(state, op, isOrdered);
      return;
    }
    for (const at of preparing(state, op)) {
      if (isSent(state.groups[at], { op, attempt })) continue;
      const keys = left & keysIn(state, at);
      if ((keys & ~lockable(state)) !== 0) continue;
      if (!isLocked(state, keys, { op, attempt }) && !isBehind(state, keys, { op, at })) {
        const entry = { kind: Kind.prepare, op, attempt, keys, at };
        yield* seal(state, `${op} prepares`, entry, (next) => void call(next, op));
      } else if (waits) yield* lineUp(state, { op, at });
      else yield givenUp(state, op, true, at);
    }
    const isEarly = has("decided_early") && isHolding;
    if (left !== 0 && !isEarly) return;

    if (isRefused && has("refused_at_once")) {
      const next = clone(state);
      answer(next, op, { isRefused });
      return yield { label: `${op} is refused`, state: next };
    }
    const keys = keysOf[op] & keysIn(state, home);
    const isAlone = keys === keysOf[op];
    // A transaction that holds keys does not stand behind those who wait for them.
    const isLater = (isAlone || has("decision_lines_up")) &&
      isBehind(state, keys, { op, at: home });
    if (!isLocked(state, keys, { op, attempt }) && !isLater) {
      const entry = { kind: Kind.commit, op, attempt, keys, at: home };
      yield* seal(state, `${op} commits`, entry, (next) => {
        call(next, op).phase = Phase.committing;
        leave(next, op);
      });
    } else if (isAlone || waits) yield* lineUp(state, { op, at: home });
    else yield givenUp(state, op, true);
  }

  /** Tells whether others have waited for the same keys for longer. */
  function isBehind({ queue }: State, keys: number, { op, at }: Place): boolean {
    const place = queue.findIndex((other) => other.op === op && other.at === at);
    return queue.slice(0, place < 0 ? queue.length : place).some((other) =>
      other.at === at && (keysOf[other.op] & keys) !== 0
    );
  }

  function* lineUp(state: State, { op, at }: Place): Steps {
    const isThere = state.queue.some((place) => place.op === op && place.at === at);
    if (isThere || scenario.hasQueue !== true) return;
    const next = clone(state);
    call(next, op);
    next.queue = [...state.queue, { op, at }];
    yield { label: `${op} waits in group ${at}`, state: next };
  }

  function leave(state: State, op: number): void {
    state.queue = state.queue.filter((place) => place.op !== op);
  }

  /** Returns what was decided for a request, by whichever of its attempts. */
  function decisionOf({ cells }: State, op: number) {
    return cells[firstKeyOf[op]].decisions.find((other) => identityOf[other.op] === identityOf[op]);
  }

  // Entries

  /** Applies an entry. @param isHeard True if the leader that proposed it is still there. */
  function apply(state: State, at: number, entry: Entry, isHeard: boolean): void {
    const group = state.groups[at];
    const { kind, op, attempt, keys, version } = entry;
    if (version <= group.closed) broken = `${version} is applied though ${group.closed} was closed`;
    group.closed = version;
    for (const [other, operation] of state.operations.entries()) {
      const isHere = (keysOf[other] & keysIn(state, at)) !== 0;
      if (isHere && operation.phase === Phase.waiting && operation.wait > 0) operation.wait--;
    }
    if (kind === Kind.cede) return cede(state, Math.log2(keys));
    if (kind === Kind.own) return own(state, Math.log2(keys));
    if (kind === Kind.settle) return settle(state, at, entry);
    const operation = state.operations[op];
    const isAwaited = isHeard && operation.attempt === attempt && operation.phase !== Phase.ended;
    const hasMoved = (keys & ~keysIn(state, at)) !== 0;
    if (kind === Kind.prepare) {
      const isBlocked = hasMoved || isLocked(state, keys, entry);
      if (!isBlocked) prepare(state, entry, isAwaited);
      else if (isAwaited && !operation.isOrdered && !has("first_attempt_waits")) {
        beginAnew(state, op, true, at);
      }
      return;
    }
    const isCommitted = !hasMoved && commit(state, entry, isAwaited);
    // Its own locks go with the commit, whatever comes out.
    if (!hasMoved) settle(state, at, { ...entry, outcome: 0 });
    if (isAwaited && !isCommitted) {
      if (keys === keysOf[op]) operation.phase = Phase.open;
      else beginAnew(state, op, true);
    }
  }

  function prepare(state: State, { op, attempt, keys, version }: Entry, isAwaited: boolean): void {
    const { absent } = specs[op];
    const operation = state.operations[op];
    const found = operation.found.slice();
    state.cells = state.cells.map((cell, key) => {
      if ((keys & 1 << key) === 0) return cell;
      found[key] = writerAt(state, key, version);
      const isWrite = (writtenBy[op] & 1 << key) !== 0;
      if (!isWrite && has("no_read_locks")) return cell;
      return { ...cell, locks: withItem(cell.locks, { op, attempt, version, isWrite }) };
    });
    if (!isAwaited) return;
    leave(state, op);
    operation.done |= keys;
    // What it finds at home counts when it commits.
    if (homeOf(state, op) === state.cells[Math.log2(keys & -keys)].owner) return;
    operation.found = found;
    operation.isRefused ||= absent.some((key) => (keys & 1 << key) !== 0 && found[key] !== 0);
  }

  /** Decides a change beside its first key. Returns false if it is to begin anew. */
  function commit(state: State, entry: Entry, isAwaited: boolean): boolean {
    const { op, attempt, keys, version } = entry;
    const { absent, writes } = specs[op];
    const operation = state.operations[op];
    const remembered = decisionOf(state, op);
    if (remembered !== undefined) {
      const { found, isRefused } = remembered;
      if (isAwaited) answer(state, op, { version: remembered.version, found, isRefused });
      return true;
    }
    if (isLocked(state, keys, entry)) return false;
    const hasExpired = state.due > 0 && state.due <= version &&
      operation.found.some((writer, key) => writer === firstWriter && (keys & 1 << key) === 0);
    if (hasExpired && !has("no_valid_until")) return false;

    const found = operation.found.map((writer, key) =>
      (keys & 1 << key) === 0 ? writer : writerAt(state, key, version)
    );
    const isRefused = absent.some((key) => found[key] !== 0);
    const locks = state.cells.flatMap((cell) => cell.locks);
    const prepared = locks.find((lock) => lock.op === op)?.version;
    const committed = has("committed_as_prepared") ? prepared ?? version : version;
    for (const key of isRefused ? [] : writes) {
      if ((keys & 1 << key) !== 0) write(state, key, committed, op);
    }
    const first = firstKeyOf[op];
    const cell = state.cells[first];
    const decision = { op, attempt, version: committed, isRefused, found };
    state.cells[first] = { ...cell, decisions: withItem(cell.decisions, decision) };
    if (isAwaited) answer(state, op, { version: committed, found, isRefused });
    return true;
  }

  function write(state: State, key: number, version: number, op: number): void {
    const cell = state.cells[key];
    const [last] = cell.values.at(-1) ?? [-1];
    if (version <= last) broken = `key ${key} is written at ${version}, after ${last}`;
    state.cells[key] = { ...cell, values: [...cell.values, [version, identityOf[op] + 1]] };
  }

  /** Ends the locks of an attempt in a group, and writes if it has committed. */
  function settle(state: State, at: number, { op, attempt, outcome }: Entry): void {
    const isOwn = (lock: Attempt) => lock.op === op && lock.attempt === attempt;
    for (const [key, { owner, locks }] of state.cells.entries()) {
      const lock = locks.find(isOwn);
      if (owner !== at || lock === undefined) continue;
      if (lock.isWrite && outcome > 0) write(state, key, outcome, op);
      const others = locks.filter((other) => !isOwn(other));
      state.cells[key] = { ...state.cells[key], locks: others };
    }
  }

  /** Groups ask what became of the attempts whose locks they have, and settle them. */
  function* outcomes(state: State): Steps {
    for (const at of has("lock_left") ? [] : state.groups.keys()) {
      const locks = state.cells.flatMap((cell) => cell.owner === at ? cell.locks : []);
      for (const [place, { op, attempt }] of locks.entries()) {
        const isSame = (other: Attempt) => other.op === op && other.attempt === attempt;
        const isSettled = (other: Entry | Message) => other.kind === Kind.settle && isSame(other);
        if (locks.findIndex(isSame) < place || state.groups[at].pipe.some(isSettled)) continue;
        if (state.messages.some((message) => message.at === at && isSettled(message))) continue;
        const outcome = has("settled_by_guess") ? 0 : outcomeOf(state, op, attempt);
        if (outcome === undefined) continue;
        const message = { kind: Kind.settle, op, attempt, at, outcome };
        if (scenario.isSlow !== true) {
          yield* deliver(state, message);
          continue;
        }
        const next = clone(state);
        next.messages = withItem(next.messages, message);
        yield { label: `group ${at} hears the outcome of ${op}: ${outcome}`, state: next };
      }
    }
  }

  /** Returns what home's leader says: a version, 0 for "not committed", or undefined for "it runs". */
  function outcomeOf(state: State, op: number, attempt: number): number | undefined {
    if (homeOf(state, op) < 0) return undefined;
    const operation = state.operations[op];
    const isRunning = operation.phase !== Phase.ended &&
      (operation.attempt === attempt || has("runs_by_request"));
    if (isRunning && !has("running_forgotten")) return undefined;
    const decision = state.cells[firstKeyOf[op]].decisions.find((other) =>
      has("decision_by_request")
        ? identityOf[other.op] === identityOf[op]
        : other.op === op && other.attempt === attempt
    );
    if (decision === undefined || (decision.isRefused && !has("refusal_settles"))) return 0;
    return decision.version;
  }

  /** Delivers what was on its way between two nodes. */
  function* deliver(state: State, message: Message): Steps {
    const { kind, op, at } = message;
    const take = (next: State) => {
      next.messages = next.messages.filter((other) => other !== message);
    };
    const isPrepare = kind === Kind.prepare;
    const keys = keysOf[op] & keysIn(state, at);
    if (keys === 0 || (isPrepare && isLocked(state, keys, message))) {
      const next = clone(state);
      take(next);
      yield { label: `a late message about ${op} does nothing`, state: next };
    } else {
      const label = isPrepare ? `${op} prepares late` : `the locks of ${op} are settled`;
      yield* seal(state, label, { ...message, keys }, take);
    }
  }

  // Reads

  /** Reads in one group, without a version of the oracle. */
  function* get(state: State, op: number): Steps {
    const { kind, reads } = specs[op];
    const { phase, version, wait } = state.operations[op];
    const [key] = reads;
    const at = state.cells[key].owner;
    if (phase === Phase.ended || at < 0) return;
    const isScan = kind === "scan";
    const next = clone(state);
    const reading = call(next, op);
    const { pipe, closed } = state.groups[at];
    if (phase !== Phase.reading) {
      // Neither a write that has a version nor one whose lock is there may happen behind its back.
      const isWritten = !has("get_ignores_pipe") && phase === Phase.open &&
        pipe.some((entry) => isScan || (entry.keys & 1 << key) !== 0);
      const isHeld = !isScan && !has("get_ignores_lock") &&
        state.cells[key].locks.some(({ isWrite }) => isWrite);
      if (phase === Phase.open && (isWritten || isHeld)) {
        Object.assign(reading, { phase: Phase.waiting, wait: isWritten ? pipe.length : 0 });
        return yield { label: `${op} waits to get key ${key}`, state: next };
      }
      if (wait > 0 || isHeld) return;
      if (isScan || kind === "far_get") {
        Object.assign(reading, { phase: Phase.reading, version: closed });
        return yield { label: `${op} may read in group ${at}`, state: next };
      }
    }
    if (isScan) {
      // The locks that were there have to go. What they have written may lie above that version.
      const settled = settledOf(state, at);
      if (settled < version && !has("scan_at_settled")) return;
      const scanned = has("scan_at_first") ? version : settled;
      const found = reading.found.map((_, other) =>
        reads.includes(other) ? writerAt(state, other, scanned) : 0
      );
      answer(next, op, { found, version: 0 });
      return yield { label: `${op} scans group ${at} at ${scanned}`, state: next };
    }
    const time = phase === Phase.reading ? version : closed;
    const newest = has("get_at_settled") ? settledOf(state, at) : Infinity;
    const writer = writerAt(state, key, newest, time);
    answer(next, op, { found: reading.found.with(key, writer), version: 0 });
    yield { label: `${op} gets key ${key}: ${writer}`, state: next };
  }

  function* list(state: State, op: number): Steps {
    const { phase, version } = state.operations[op];
    if (phase === Phase.ended) return;
    if (phase === Phase.open) {
      const next = clone(state);
      const { last } = next.oracle;
      Object.assign(call(next, op), { phase: Phase.reading, version: last });
      return yield { label: `${op} lists at ${last}`, state: next };
    }
    for (const at of state.groups.keys()) {
      const { pipe, closed } = state.groups[at];
      const isPending = pipe.some((entry) => entry.version <= version);
      if (isPending && !has("list_ignores_pipe")) continue;
      const next = clone(state);
      if (!has("list_ignores_pipe")) next.groups[at].closed = Math.max(closed, version);
      // Once the version is closed, only the locks below it are left.
      const isOpen = settledOf(next, at) < version && !has("list_ignores_pipe");
      if (isOpen && !has("list_ignores_lock")) continue;
      if (!listGroup(state, next, op, at)) continue;
      yield { label: `${op} lists group ${at} at ${version}`, state: next };
    }
  }

  /** Reads the keys of one group from a state. Returns false if there are none left. */
  function listGroup(from: State, next: State, op: number, at: number): boolean {
    const reading = next.operations[op];
    const { version, done } = reading;
    const keys = keysOf[op] & ~done & keysIn(from, at);
    if (keys === 0) return false;
    reading.found = reading.found.map((writer, key) =>
      (keys & 1 << key) === 0 ? writer : writerAt(from, key, version)
    );
    reading.done |= keys;
    if (reading.done === keysOf[op]) answer(next, op, { version: 0 });
    return true;
  }

  /** Reads at what is settled everywhere, without waiting. */
  function* settledRead(state: State, op: number): Steps {
    const { reads } = specs[op];
    const places = reads.map((key) => state.cells[key].owner);
    if (state.operations[op].phase === Phase.ended || places.includes(-1)) return;
    const next = clone(state);
    const version = Math.min(...places.map((at) => settledOf(state, at)));
    const { found } = state.operations[op];
    const isRead = (key: number) => reads.includes(key);
    Object.assign(next.operations[op], {
      phase: Phase.ended,
      version,
      found: found.map((_, key) => isRead(key) ? writerAt(state, key, version) : 0),
    });
    yield { label: `${op} reads what is settled, at ${version}`, state: next };
  }

  // What may happen meanwhile

  /** Returns the keys that may be locked: those that have a group and are not about to move. */
  function lockable({ cells, moving: [next], isClosing }: State): number {
    const isThere = (key: number) => cells[key].owner >= 0 && !(isClosing && key === next);
    return maskOf([...cells.keys()].filter(isThere));
  }

  function* moves(state: State): Steps {
    const [key] = state.moving;
    if (key === undefined) return;
    const { owner, locks } = state.cells[key];
    const to = moving?.to ?? 0;
    const [kind, at] = owner < 0 ? [Kind.own, to] : [Kind.cede, owner];
    if (!state.isClosing) {
      const next = clone(state);
      next.isClosing = true;
      yield { label: `nobody may lock key ${key} any more`, state: next };
    } else if (
      (locks.length === 0 || has("moved_under_lock")) &&
      !state.groups[at].pipe.some((entry) => entry.kind === kind)
    ) {
      yield* seal(state, `key ${key} moves`, { kind, op: 0, attempt: 0, keys: 1 << key, at });
    }
  }

  /** A group lets a range go, unless somebody holds a lock on it. */
  function cede(state: State, key: number): void {
    const cell = state.cells[key];
    if (cell.locks.length > 0 && !has("moved_under_lock")) return;
    state.queue = state.queue.filter(({ op }) => (keysOf[op] & 1 << key) === 0);
    for (const [op, operation] of state.operations.entries()) {
      const { phase, before } = operation;
      if (specs[op].kind !== "change") {
        const isWaitingHere = phase === Phase.waiting && (keysOf[op] & 1 << key) !== 0;
        if (isWaitingHere) Object.assign(operation, { phase: Phase.open, wait: 0 });
      } else if (phase === Phase.open && before >= 0 && firstKeyOf[op] === key) {
        beginAnew(state, op, operation.isOrdered);
      }
    }
    state.cells[key] = { ...cell, owner: -1 };
  }

  function own(state: State, key: number): void {
    state.cells[key] = { ...state.cells[key], owner: moving?.to ?? 0 };
    state.moving = state.moving.slice(1);
    state.isClosing = false;
  }

  function* crashes(state: State): Steps {
    if (state.crashes === 0) return;
    for (const [at, { pipe }] of state.groups.entries()) {
      for (let kept = 0; kept <= pipe.length; kept++) {
        const next = clone(state);
        next.crashes--;
        const group = next.groups[at];
        Object.assign(group, { pipe: [], ahead: 0 });
        next.queue = state.queue.filter((place) => place.at !== at);
        for (const entry of pipe.slice(0, kept)) apply(next, at, entry, false);
        // The next leader applies an entry of its own term before it answers a read.
        if (!has("time_runs_back")) group.closed = draw(next);
        else {
          group.closed = Math.max(
            0,
            ...next.cells.flatMap(({ owner, values }) => {
              return owner === at ? values.map(([version]) => version) : [];
            }),
          );
        }
        for (const op of specs.keys()) loseLeader(next, op, { at, before: state });
        const label = `the leader of group ${at} is lost, ${kept} entries survive`;
        yield { label, state: next, isChance: true };
        if (!has("closed_by_deposed")) continue;
        for (const [op, { phase }] of next.operations.entries()) {
          if (phase !== Phase.reading || specs[op].kind !== "list") continue;
          const read = clone(next);
          if (!listGroup(state, read, op, at)) continue;
          yield { label: `${label}; ${op} lists what it had`, state: read, isChance: true };
        }
      }
    }
  }

  /** Tells an operation that the leader of a group is lost. @param options.before The state until then. */
  function loseLeader(
    state: State,
    op: number,
    { at, before }: { readonly at: number; readonly before: State },
  ): void {
    const operation = state.operations[op];
    const { phase, attempt } = operation;
    if (phase === Phase.ended || operation.before < 0) return;
    if (specs[op].kind !== "change") {
      if (phase === Phase.waiting && (keysOf[op] & keysIn(before, at)) !== 0) operation.wait = 0;
      return;
    }
    // A commit may be on its way though the range has moved meanwhile.
    const isHome = phase === Phase.committing
      ? before.groups[at].pipe.some((entry) => entry.kind === Kind.commit && entry.op === op)
      : homeOf(before, op) === at;
    if (isHome && (has("later_term") || has("outcome_by_deposed"))) {
      // Groups that ask the wrong leader hear that the attempt has not committed.
      for (const { owner, locks } of state.cells) {
        if (!locks.some((lock) => lock.op === op && lock.attempt === attempt)) continue;
        const message = { kind: Kind.settle, op, attempt, at: owner, outcome: 0 };
        state.messages = withItem(state.messages, message);
      }
    }
    // Whoever has asked asks again, unless the same leader is elected again and goes on.
    const goesOn = has("later_term") && phase === Phase.open;
    if (isHome && !goesOn) beginAnew(state, op, false);
    // Nobody knows whether it is prepared.
    else if (isSent(before.groups[at], { op, attempt })) beginAnew(state, op, operation.isOrdered);
  }

  function* others(state: State): Steps {
    for (const [at, { pipe: [entry, ...pipe] }] of state.groups.entries()) {
      if (entry === undefined) continue;
      const next = clone(state);
      next.groups[at].pipe = pipe;
      apply(next, at, entry, true);
      yield { label: `group ${at} applies ${entry.version}`, state: next };
    }
    if (state.failovers > 0) {
      const next = clone(state);
      next.failovers--;
      const { last, end } = state.oracle;
      const start = has("oracle_starts_low") ? Math.max(0, end - windowSize) : end;
      const isOldThere = has("oracle_serves_on");
      next.oracle = {
        last: start,
        end,
        oldLast: isOldThere ? last : 0,
        oldEnd: isOldThere ? end : 0,
      };
      yield { label: `another oracle begins above ${start}`, state: next, isChance: true };
    }
    if (expiring.length > 0 && state.due === 0) {
      const next = clone(state);
      next.due = draw(next);
      yield { label: `the first values expire at ${next.due}`, state: next, isChance: true };
    }
    for (const [at, { ahead }] of has("drawn_ahead") ? state.groups.entries() : []) {
      if (ahead > 0) continue;
      const next = clone(state);
      next.groups[at].ahead = draw(next);
      yield { label: `group ${at} draws ${next.groups[at].ahead} ahead`, state: next };
    }
  }

  /** Forgets the decisions that nobody can ask for any more. */
  function forget(state: State): void {
    for (const [key, cell] of state.cells.entries()) {
      const decisions = cell.decisions.filter(({ op }) => {
        const isNamed = (other: Attempt) => identityOf[other.op] === identityOf[op];
        return specs.some((_, other) =>
          identityOf[other] === identityOf[op] && state.operations[other].phase !== Phase.ended
        ) || (!has("decision_dropped") && (state.messages.some(isNamed) ||
          state.cells.some(({ locks }) => locks.some(isNamed)) ||
          state.groups.some(({ pipe }) => pipe.some(isNamed))));
      });
      if (decisions.length < cell.decisions.length) state.cells[key] = { ...cell, decisions };
    }
  }

  // Verdict

  function judge(state: State): string | undefined {
    const { operations, cells } = state;
    const seen: Seen[] = [];
    /** The operation that stands for a request, by identity. */
    const places: number[] = [];
    for (const [op, { kind, reads, writes, absent }] of specs.entries()) {
      const { version, found, before, isRefused } = operations[op];
      const same = [...specs.keys()].filter((other) => identityOf[other] === identityOf[op]);
      const writer = identityOf[op] + 1;
      const versions = writes.flatMap((key) =>
        cells[key].values.flatMap((value) => value[1] === writer ? [value[0]] : [])
      );
      if (versions.length > writes.length) return `request ${identityOf[op]} was done twice`;
      if (versions.length !== (isRefused ? 0 : writes.length)) return `${op} is there by half`;
      if (versions.some((other) => other !== version)) {
        return `${op} has committed at ${version} and stands at ${versions}`;
      }
      for (const [earlier, other] of operations.entries()) {
        if ((before & 1 << earlier) === 0 || specs[earlier].kind !== "change") continue;
        if (kind !== "change" || identityOf[earlier] === identityOf[op]) continue;
        // What is remembered has the version of its first attempt.
        if (same.length === 1 && other.version >= version) {
          return `${op} came after ${earlier}, and its version ${version} before ${other.version}`;
        }
      }
      if (kind === "settled") {
        const hasChanged = reads.some((key) => writerAt(state, key, version) !== found[key]);
        if (hasChanged) return `what was settled at ${version} has changed`;
        continue;
      }
      places[op] = places[identityOf[op]] ?? seen.length;
      if (places[op] < seen.length) continue;
      seen.push({
        reads: reads.map((key) => [key, found[key]]),
        absent,
        writes,
        writer,
        // A request may have happened for any of its repeats.
        before: same.reduce((all, other) => all & operations[other].before, ~0),
        isAnswered: true,
        isRefused,
      });
    }
    const placed = seen.map((operation) => ({
      ...operation,
      before: maskOf(
        places.flatMap((place, op) => (operation.before & 1 << op) !== 0 ? [place] : []),
      ),
    }));
    // Gets may see the ends of two keys at different moments, though one transaction has written both.
    for (const key of expiring) {
      const nothing = { reads: [], absent: [], before: 0, isAnswered: false, isRefused: false };
      placed.push({ ...nothing, writes: [key], writer: 0, replaces: firstWriter });
    }
    const first = cells.map((_, key) => expiring.includes(key) ? firstWriter : 0);
    if (isStrictlySerializable(placed, first)) return undefined;
    return `no order explains what was seen: ${JSON.stringify(placed)}`;
  }

  function stepsOf(state: State, op: number): Steps {
    const { kind } = specs[op];
    if (kind === "change") return change(state, op);
    if (kind === "list") return list(state, op);
    return kind === "settled" ? settledRead(state, op) : get(state, op);
  }

  return {
    initial: {
      oracle: { last: 0, end: windowSize, oldLast: 0, oldEnd: 0 },
      cells: scenario.owners.map((owner, key) => ({
        owner,
        values: expiring.includes(key) ? [[0, firstWriter]] : [],
        locks: [],
        decisions: [],
      })),
      groups: Array.from({ length: groupCount }, () => ({ closed: 0, ahead: 0, pipe: [] })),
      operations: specs.map(() => ({
        phase: Phase.open,
        before: -1,
        attempt: 0,
        isOrdered: false,
        done: 0,
        found: scenario.owners.map(() => 0),
        isRefused: false,
        version: 0,
        wait: 0,
      })),
      messages: [],
      queue: [],
      answered: 0,
      due: 0,
      moving: moving?.keys ?? [],
      isClosing: false,
      crashes: scenario.crashCount ?? 0,
      failovers: scenario.failoverCount ?? 0,
    },
    nameOf,
    judge,
    isFinished: ({ operations, moving, messages, groups, cells }) =>
      operations.every(({ phase }) => phase === Phase.ended) &&
      moving.length === 0 && messages.length === 0 &&
      groups.every(({ pipe }) => pipe.length === 0) &&
      cells.every(({ locks }) => locks.length === 0),
    steps(state) {
      const steps: Step<State>[] = [];
      const sources = [
        ...specs.keys().map((op) => stepsOf(state, op)),
        outcomes(state),
        ...state.messages.map((message) => deliver(state, message)),
        moves(state),
        others(state),
        crashes(state),
      ];
      for (const source of sources) {
        broken = undefined;
        for (const step of source) {
          const hasFallen = [...state.groups.keys()].some((at) =>
            settledOf(step.state, at) < settledOf(state, at)
          );
          if (hasFallen) broken ??= "what was settled is open again";
          forget(step.state);
          steps.push(broken === undefined ? step : { ...step, violation: broken });
          broken = undefined;
        }
      }
      return steps;
    },
  };
}

function maskOf(keys: readonly number[]): number {
  return keys.reduce((mask, key) => mask | 1 << key, 0);
}
