/**
 * A model of shard splits and merges (`sharding/resharding/resharder.ts`), explored exhaustively.
 * `scenarios.ts` has the scenarios and mutants.
 *
 * Nodes and messages have no state. A request may use any shard list that the meta group ever had,
 * and a message may arrive late, repeatedly or never. Only the steps of the current worker, and
 * those that use the newest list, are guaranteed to happen.
 *
 * Properties, for every key and every shard list that a node may have:
 * - A shard that serves a read has every committed write, including parts of transactions.
 * - At most one shard accepts writes, and no request runs twice.
 * - Every run ends with all keys available: no job, lock or ceded shard remains.
 *
 * Omitted: Raft, leases and replica lag; chunks within a copy round; VACUUM, snapshot pins, expiry
 * and oracle versions; multi-key, historical and stale reads; watches; a second transaction, and
 * attempts that lock their home; `NODE`, restarts, removal of sources and forced recovery.
 *
 * A ceded shard must still report the outcome of attempts, except those whose home is newer than
 * itself. Otherwise a merge deadlocks: `cede` waits for an orphaned lock whose home has already
 * ceded.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";
import type { Mistake, Scenario } from "./scenarios.ts";

/** A committed value of a key, or a request that is remembered beside it. */
interface Entry {
  readonly key: string;
  readonly request: string;
  /** Only rounds raise it: no other step compares versions. */
  readonly version: number;
  /** Set in a remembered request: the attempt that has decided it, or -1 within one shard. */
  readonly decider?: number;
}

interface Shard {
  readonly keys: string;
  /** A bit for each of the state's entries that the tree has. */
  readonly tree: number;
  readonly isWhole: boolean;
  readonly hasCeded: boolean;
  readonly epoch: number;
  /** The lowest epoch for which it has ceded. A `reclaim` of any later one may be on its way. */
  readonly firstEpoch?: number;
  /** The attempt of the transaction that holds its second key here. */
  readonly lock?: number;
  /** Of a target: the last attempt that has opened it. It takes no pieces of earlier ones. */
  readonly fence?: number;
  /** Of a target: it has all up to this version, and nothing else. Undefined after a last round. */
  readonly place?: number;
}

/** A state of the meta group. Its place among all is its epoch. */
interface Meta {
  readonly current: readonly number[];
  readonly job?: { sources: number[]; targets: number[]; attemptCount: number };
}

/** An attempt of a job. It is a zombie once the meta group has a later epoch. */
interface Worker {
  readonly epoch: number;
  readonly next: "open" | "failed" | "round" | "cede" | "last round" | "complete" | "end";
  readonly roundCount: number;
  readonly copied: number;
  /** Sources that have not answered `cede`. */
  readonly awaited: readonly number[];
}

/** An attempt of the transaction. */
interface Attempt {
  readonly home: number;
  readonly other: number;
  readonly next: "prepare" | "decide" | "nothing";
  readonly prepareCount: number;
}

interface State {
  readonly metas: readonly Meta[];
  readonly jobCount: number;
  readonly shards: readonly Shard[];
  readonly workers: readonly Worker[];
  readonly attempts: readonly Attempt[];
  /** All that was committed. Clients may have heard of it. */
  readonly entries: readonly Entry[];
  readonly version: number;
}

interface Setting extends Scenario {
  readonly mistake?: Mistake;
}

type Move = readonly [label: string, change: Partial<State>, isSure?: boolean];

/** Returns the machine of a scenario, with a mistake if one is named. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  const setting = { ...scenario, mistake };
  const shards = scenario.shards.map((keys) => ({ ...emptyShard(keys), isWhole: true }));
  const metas = [{ current: [...shards.keys()] }];
  return {
    initial: { metas, jobCount: 0, shards, workers: [], attempts: [], entries: [], version: 0 },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) =>
      [metaMoves, workerMoves, reclaimMoves, clientMoves, attemptMoves]
        .flatMap((moves) => [...moves(state, setting)])
        .map(([label, change, isSure]): Step<State> => {
          const next = { ...state, ...change };
          return { label, state: next, isChance: !isSure, violation: violationOf(next, setting) };
        }),
    isFinished({ metas, shards }) {
      const { current, job } = metas[metas.length - 1];
      const serves = ({ isWhole, hasCeded, lock }: Shard) =>
        isWhole && !hasCeded && lock === undefined;
      return job === undefined && current.every((id) => serves(shards[id]));
    },
    judge: () => undefined,
  };
}

/** `withShardsChange()`, but for `end`. A late `claim` or `cancel` with an old epoch changes nothing. */
function* metaMoves(state: State, { jobs, claimCountMax }: Setting): Generator<Move> {
  const { metas, shards, workers, jobCount } = state;
  const { current, job } = metas[metas.length - 1];
  const withJob = (job?: Meta["job"]) => [...metas, { current, job }];
  if (job === undefined) {
    const from = jobs.at(jobCount)?.from ?? [];
    const sources = current.filter((id) => from.includes(shards[id].keys));
    if (sources.length === 0 || sources.length < from.length) return;
    const begun = withJob({ sources, targets: [], attemptCount: 0 });
    return yield ["begin", { metas: begun, jobCount: jobCount + 1 }];
  }
  const { sources, attemptCount } = job;
  const worker = workers.find(({ epoch }) => epoch === metas.length - 1);
  const mayTimeOut = worker?.next === "failed" || worker?.next === "cede" &&
      worker.awaited.some((id) => shards[id].epoch > worker.epoch);
  yield ["cancel", { metas: withJob() }, mayTimeOut && attemptCount === claimCountMax];
  if (attemptCount === claimCountMax) return;
  const { to } = jobs[jobCount - 1];
  const targets = to.map((_, place) => shards.length + place);
  const epoch = metas.length;
  const begun = { epoch, next: "round", roundCount: 0, copied: -1, awaited: sources } as const;
  if (attemptCount > 0) {
    yield [`claim with the same targets, epoch ${epoch}`, {
      metas: withJob({ ...job, attemptCount: attemptCount + 1 }),
      workers: [...workers, { ...begun, next: "open" }],
    }];
  }
  yield [`claim, epoch ${epoch}`, {
    metas: withJob({ sources, targets, attemptCount: attemptCount + 1 }),
    shards: [...shards, ...to.map(emptyShard)],
    workers: [...workers, begun],
  }, worker === undefined || mayTimeOut];
}

/** `ShardCopy.run()` and `end`. A zombie notices nothing, and goes on as far as it is let. */
function* workerMoves(state: State, setting: Setting): Generator<Move> {
  const { roundCount, mistake } = setting;
  const { metas, shards, workers, entries, version } = state;
  const meta = metas[metas.length - 1];
  for (const [place, worker] of workers.entries()) {
    const { epoch, next, copied, awaited } = worker;
    const { sources = [], targets = [] } = metas[epoch].job ?? {};
    const isSure = epoch === metas.length - 1;
    const name = `worker ${epoch}: ${next}`;
    const goOn = (fields: Partial<Worker>) => changed(workers, place, fields);
    const isOpen = ({ fence = 0, isWhole }: Shard) =>
      !isWhole && (fence <= epoch || mistake === "no_fence");
    const inTargets = (fields: (target: Shard) => Partial<Shard>) =>
      shards.map((shard, id) =>
        targets.includes(id) && isOpen(shard) ? { ...shard, ...fields(shard) } : shard
      );
    if (next === "open") {
      const { place: found, isWhole } = shards[targets[0]];
      const isLost = found === undefined || isWhole && mistake !== "resume_whole";
      const moved = goOn(isLost ? { next: "failed" } : { next: "round", copied: found });
      yield [name, { shards: inTargets(() => ({ fence: epoch })), workers: moved }, isSure];
    }
    if (next === "open" || next === "failed") continue;
    const reached = next === "round" || mistake === "resume_whole" ? version : undefined;
    const copy = () =>
      inTargets(({ keys, tree }) => {
        const isNew = ({ key, version, decider }: Entry) =>
          keys.includes(key) && version > copied &&
          (mistake !== "requests_left" || decider === undefined);
        const found = sources.reduce((bits, id) => bits | shards[id].tree, 0);
        return { tree: tree | found & bitsOf(entries, isNew), place: reached };
      });
    const closes = ({ hasCeded, lock }: Shard) =>
      !hasCeded && (lock === undefined || mistake === "round_not_closed");
    if (next === "round" && sources.every((id) => closes(shards[id]))) {
      const count = worker.roundCount + 1;
      const after = count < roundCount ? "round" : "cede";
      const moved = goOn({ next: after, roundCount: count, copied: version });
      yield [name, { shards: copy(), workers: moved, version: version + 1 }, isSure];
    }
    for (const id of next === "round" ? [] : sources) {
      const shard = shards[id];
      if (epoch < shard.epoch && mistake !== "late_cede") continue;
      if (shard.lock !== undefined && mistake !== "cede_with_lock") continue;
      const label = `worker ${epoch}: shard ${id} cedes`;
      const firstEpoch = Math.min(shard.firstEpoch ?? epoch, epoch);
      const ceded = changed(shards, id, { hasCeded: true, epoch, firstEpoch });
      if (!shard.hasCeded || shard.epoch !== epoch) yield [`${label}, unheard`, { shards: ceded }];
      if (next !== "cede" || !awaited.includes(id)) continue;
      const left = mistake === "one_cedes" ? [] : awaited.filter((other) => other !== id);
      const moved = goOn({ awaited: left, next: left.length > 0 ? "cede" : "last round" });
      yield [label, { shards: ceded, workers: moved }, isSure];
    }
    if (next === "last round") {
      const filled = mistake === "no_last_round" ? shards : copy();
      yield [name, { shards: filled, workers: goOn({ next: "complete" }) }, isSure];
    }
    if (next === "complete") {
      const whole = inTargets(() => ({ isWhole: true }));
      yield [name, { shards: whole, workers: goOn({ next: "end" }) }, isSure];
    }
    if (next === "end" && meta.job !== undefined && (isSure || mistake === "end_any_epoch")) {
      yield [name, { metas: [...metas, { current: endOf(meta) }] }, isSure];
    }
  }
}

/** `Resharder.#reclaim()` and `turn()`. */
function* reclaimMoves({ metas, shards }: State, { mistake }: Setting): Generator<Move> {
  if (mistake === "no_reclaim") return;
  for (const [seen, { current }] of metas.entries()) {
    const epoch = mistake === "early_reclaim" ? seen + 1 : seen;
    for (const [id, shard] of shards.entries()) {
      if (epoch <= (shard.firstEpoch ?? Infinity)) continue;
      if (!current.includes(id) && mistake !== "reclaim_after_end") continue;
      if (epoch <= shard.epoch && !(mistake === "late_reclaim" && shard.hasCeded)) continue;
      const change = { shards: changed(shards, id, { hasCeded: false, epoch }) };
      const isSure = shard.hasCeded && seen === metas.length - 1;
      yield [`shard ${id} reclaims, epoch ${epoch}`, change, isSure];
    }
  }
}

/** Clients send each request again and again, through any node. */
function* clientMoves(state: State, setting: Setting): Generator<Move> {
  const { shards, attempts, entries } = state;
  const { puts, transaction = "", attemptCountMax = 1, mistake } = setting;
  for (const map of mapsOf(state, setting)) {
    for (const request of transaction === "" ? puts : [...puts, transaction]) {
      const [home, other = home] = [...request].map((key) => shardOf(key, map, shards));
      const shard = shards[home];
      if (shard.hasCeded && mistake !== "ceded_writes") continue;
      if (home !== other) {
        const isIdle = attempts.every(({ next }) => next === "nothing");
        if (!isIdle || attempts.length === attemptCountMax) continue;
        const attempt = { home, other, next: "prepare", prepareCount: 0 } as const;
        yield [`attempt ${attempts.length}, home ${home}`, { attempts: [...attempts, attempt] }];
      } else if (shard.lock === undefined || !request.includes(transaction[1])) {
        if (memoryOf(request, shard, entries) !== undefined) continue;
        yield [`shard ${home} writes ${request}`, committed(state, { request, home, decider: -1 })];
      }
    }
  }
}

/** `Transactions`. The lock of an attempt is in the shard of the second key. */
function* attemptMoves(state: State, setting: Setting): Generator<Move> {
  const { shards, attempts, entries, metas } = state;
  const { transaction: request = "", mistake } = setting;
  for (const [place, { home, other, next, prepareCount }] of attempts.entries()) {
    const name = `attempt ${place}`;
    const goOn = (fields: Partial<Attempt>) => ({ attempts: changed(attempts, place, fields) });
    const over = goOn({ next: "nothing" });
    const { lock, hasCeded, tree } = shards[other];
    if (next !== "nothing") yield [`${name} is given up, or loses its leader`, over, true];
    if (prepareCount < 2 && lock === undefined && !hasCeded) {
      yield [`${name} locks in shard ${other}`, {
        ...goOn({ next: next === "prepare" ? "decide" : next, prepareCount: prepareCount + 1 }),
        shards: changed(shards, other, { lock: place }),
      }];
    }
    if (next === "decide" && !shards[home].hasCeded && !memoryOf(request, shards[home], entries)) {
      yield [`${name} commits`, {
        ...over,
        ...committed(state, { request, home, decider: place }),
      }];
    }
    if (lock !== place) continue;
    const part = bitsOf(entries, (entry) => entry.request === request && entry.key === request[1]);
    const settledBy = (teller: number) => {
      const hasCommitted = memoryOf(request, shards[teller], entries)?.decider === place;
      const settled = { lock: undefined, tree: hasCommitted ? tree | part : tree };
      return { shards: changed(shards, other, settled) };
    };
    if (next === "nothing") yield [`${name} is settled by its coordinator`, settledBy(home)];
    for (const map of mapsOf(state, setting)) {
      const asked = shardOf(request[0], map, shards);
      const isSilent = mistake === "ceded_silent" || home > asked && mistake !== "ceded_tells";
      if (shards[asked].hasCeded && isSilent) continue;
      if (asked === home && next !== "nothing") continue;
      const isSure = metas[metas.length - 1].current.includes(asked);
      yield [`${name} is settled as shard ${asked} tells`, settledBy(asked), isSure];
    }
  }
}

/** Reads each key through each node, and looks at who would take a write. */
function violationOf(state: State, setting: Setting): string | undefined {
  const { shards, entries, metas } = state;
  const { transaction = "", mistake } = setting;
  const requests = entries.filter(({ decider }) => decider !== undefined);
  if (new Set(requests.map(({ request }) => request)).size < requests.length) return "done twice";
  const maps = mapsOf(state, setting);
  for (const key of setting.shards.join("")) {
    const values = bitsOf(entries, (entry) => entry.key === key && entry.decider === undefined);
    const ids = new Set(maps.map((map) => shardOf(key, map, shards)));
    let writerCount = 0;
    for (const id of ids) {
      const { tree, hasCeded, lock } = shards[id];
      if (!hasCeded && ++writerCount > 1) return "two shards take writes";
      if (hasCeded && mistake !== "ceded_reads") continue;
      if (lock !== undefined && key === transaction[1]) continue;
      const missing = entries.find((_, place) => values & ~tree & 1 << place);
      if (missing === undefined) continue;
      if (!metas[metas.length - 1].current.includes(id)) return "a read is stale";
      return missing.request.length > 1 ? "half a transaction" : "a write is lost";
    }
  }
  return undefined;
}

/** Returns the shards that a node may route to: `ShardSet.#route()` at any epoch so far. */
function mapsOf({ metas, shards }: State, { mistake }: Setting): (readonly number[])[] {
  const maps = new Set(metas.map(({ current }) => current));
  if (mistake === "route_not_whole" || mistake === "route_before_end") {
    for (const meta of metas) if (meta.job?.targets.length) maps.add(endOf(meta));
  }
  return [...maps].filter((map) =>
    mistake === "route_not_whole" || map.every((id) => shards[id].isWhole)
  );
}

/** Commits a request. Its home gets the values of its own keys, and remembers it. */
function committed(
  { entries: before, shards, version }: State,
  { request, home, decider }: { request: string; home: number; decider: number },
): Partial<State> {
  const values = [...request].map((key) => ({ key, request, version }));
  const entries = [...before, ...values, { ...values[0], decider }];
  const { keys, tree } = shards[home];
  const own = bitsOf(entries, ({ key }, place) => place >= before.length && keys.includes(key));
  return { entries, shards: changed(shards, home, { tree: tree | own }) };
}

function memoryOf(request: string, { tree }: Shard, entries: readonly Entry[]): Entry | undefined {
  return entries.find((entry, place) =>
    tree & 1 << place && entry.request === request && entry.decider !== undefined
  );
}

function endOf({ current, job }: Meta): number[] {
  return [...current.filter((id) => !job?.sources.includes(id)), ...job?.targets ?? []];
}

function emptyShard(keys: string): Shard {
  return { keys, tree: 0, isWhole: false, hasCeded: false, epoch: 0, place: -1 };
}

function shardOf(key: string, map: readonly number[], shards: readonly Shard[]): number {
  return map.find((id) => shards[id].keys.includes(key)) ?? -1;
}

function bitsOf(entries: readonly Entry[], test: (entry: Entry, place: number) => boolean): number {
  return entries.reduce((bits, entry, place) => test(entry, place) ? bits | 1 << place : bits, 0);
}

function changed<Item>(items: readonly Item[], place: number, fields: Partial<Item>): Item[] {
  return items.with(place, { ...items[place], ...fields });
}
