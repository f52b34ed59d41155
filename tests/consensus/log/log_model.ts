/**
 * Random operations on one group's log, compared with a model: appends, replaced entries, truncation, raft
 * snapshots, failed disk operations, and power cuts at any of them.
 *
 * A committed entry is a function of its index. Other entries come from leaders that were replaced, in terms that
 * no committed entry has. An entry is right if it is the model's, or the committed one below the model's base.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/errors.ts";
import type { NodeLog } from "../../../consensus/log/node_log.ts";
import type { EntryRecord } from "../../../consensus/log/record.ts";
import { encodeMembership } from "../../../consensus/raft/membership.ts";
import type { EntryKind, Membership } from "../../../consensus/raft/types.ts";
import { DiskError, latin1Bytes, latin1Decode, type Random } from "../../../storage/env/mod.ts";
import { type FaultDisk, openLog, settle, smallLog } from "../log_fixture.ts";

/** The group under test. */
export const groupId = 2;

interface ModelEntry {
  readonly term: number;
  readonly kind: EntryKind;
  readonly payload: Uint8Array;
}

/** Contents that the log must have, and the durable state of its machine. */
interface Model {
  /** Entries up to here may be truncated. */
  readonly base: number;
  /** Entries behind the base, in order. */
  readonly entries: readonly ModelEntry[];
  /** Entries up to here are committed. */
  readonly commit: number;
  readonly machine: number;
}

function membershipOf(index: number): Membership {
  return { voters: [1, 2 + (index % 5)], votersOutgoing: [], learners: [], witnesses: [] };
}

/** The committed entry at an index. Its terms are even. */
function committed(index: number): ModelEntry {
  const term = 2 * (1 + Math.floor(index / 7));
  const kind = index % 9 === 0 ? "membership" : index % 7 === 0 ? "noop" : "command";
  return { term, kind, payload: payloadOf(kind, index, `c${index}`) };
}

function payloadOf(kind: EntryKind, index: number, text: string): Uint8Array {
  if (kind === "membership") return encodeMembership(membershipOf(index));
  return kind === "noop" ? new Uint8Array(0) : latin1Bytes(text.padEnd(10 + index * 13 % 90, "."));
}

function committedMembership(index: number): Membership {
  return membershipOf(index - index % 9);
}

function termAt(index: number): number {
  return index === 0 ? 0 : committed(index).term;
}

/** A log and its model, until a power cut. */
export class LogLife {
  readonly #random: Random;
  readonly #isWitness: boolean;
  #model: Model = { base: 0, entries: [], commit: 0, machine: 0 };
  /** Possible states after a power cut at this moment. */
  #possible: readonly Model[] = [this.#model];
  #divergentTerm = 1;
  /** The highest index of a raft snapshot that was offered. It is committed. */
  #offered = 0;
  /** Counts of the events that a run must have. */
  readonly counts = {
    snapshots: 0,
    failedInstalls: 0,
    replaced: 0,
    divergentBases: 0,
    cuts: 0,
    refused: 0,
    fatal: 0,
  };

  constructor(random: Random, options: { isWitness: boolean }) {
    this.#random = random;
    this.#isWitness = options.isWitness;
  }

  /** Runs some steps on a disk, and returns the disk after a power cut during them. */
  async live(disk: FaultDisk, why: string): Promise<FaultDisk> {
    const { log, clock } = await openLog(disk, { ...smallLog, logSizeBytesMax: 2_048 });
    log.adoptBase(groupId, this.#machine());
    this.#check(log, why);
    if (log.storedLog(groupId).memberships.length === 0) await this.#begin(log);
    let left: FaultDisk | undefined;
    let found: readonly Model[] = this.#possible;
    let operationsLeft = 1 + this.#random.below(120);
    let failureIn = 1 + this.#random.below(160);
    const cut = () => {
      if (left !== undefined) return;
      if (--failureIn === 0) throw new DiskError("io", "Cannot go on: EIO");
      if (--operationsLeft > 0) return;
      left = disk.afterPowerCut("log", this.#random);
      found = this.#possible;
    };
    disk.onWrite = cut;
    disk.onSync = cut;
    for (let step = 0; step < 60 && left === undefined; step++) {
      if (!await this.#tryStep(log)) break;
      this.#checkLive(log, why);
      if (this.#random.below(3) === 0) await settle();
      if (this.#random.below(6) === 0) clock.jump(60);
    }
    if (left === undefined) {
      left = disk.afterPowerCut("log", this.#random);
      found = this.#possible;
    }
    disk.onWrite = () => {};
    disk.onSync = () => {};
    await log.close();
    this.counts.cuts++;
    this.#possible = found;
    return left;
  }

  async #begin(log: NodeLog): Promise<void> {
    const base = { kind: "base" as const, groupId, index: 0, term: 0, membership: membershipOf(0) };
    await log.append([base]);
    log.adoptBase(groupId, this.#machine());
  }

  #machine(): { index: number; term: number } {
    if (this.#isWitness) return { index: Infinity, term: 0 };
    const index = this.#possible[0].machine;
    return { index, term: termAt(index) };
  }

  /** Runs a step. A refused append leaves the model as it was. Returns false if the log has failed. */
  async #tryStep(log: NodeLog): Promise<boolean> {
    try {
      await this.#step(log);
      return true;
    } catch (error) {
      if (!(error instanceof ConsensusError)) throw error;
      const isRefused = error.code === "disk_full";
      if (isRefused) this.counts.refused++;
      else this.counts.fatal++;
      // The records are not in the log, and never will be.
      if (error.code !== "outcome_unknown") this.#set(this.#model);
      return isRefused;
    }
  }

  async #step(log: NodeLog): Promise<void> {
    const { base, entries, commit, machine } = this.#model;
    const last = base + entries.length;
    const choice = this.#random.below(12);
    if (choice < 5) {
      await this.#appendCommitted(log, 1 + this.#random.below(6));
    } else if (choice < 7) {
      // A leader that will be replaced: it may take back what is not committed, and has all that is.
      const parting = this.#parting();
      if (parting <= this.#offered) return await this.#appendCommitted(log, 3);
      const from = Math.max(commit, this.#offered) + 1;
      const count = 1 + this.#random.below(4);
      await this.#appendDivergent(log, from + this.#random.below(last - from + 2), count);
    } else if (choice < 9) {
      const durable = machine + this.#random.below(commit - machine + 1);
      this.#set({ ...this.#model, machine: durable });
      this.#truncate(log, base + this.#random.below(durable - base + 1));
    } else if (choice === 9) {
      await log.append([{
        kind: "hardState",
        groupId,
        hardState: { term: 99, vote: 1, commit: machine },
      }]);
    } else {
      await this.#snapshot(log);
    }
  }

  #truncate(log: NodeLog, index: number): void {
    const { base, entries } = this.#model;
    // First: what follows from it may be on the disk before it returns.
    this.#set({ ...this.#model, base: index, entries: entries.slice(index - base) });
    log.truncate(groupId, index);
  }

  /** Appends what is committed, from where the log parts from it on. */
  async #appendCommitted(log: NodeLog, count: number): Promise<void> {
    const { base, entries } = this.#model;
    const from = this.#parting();
    const more = Array.from({ length: count }, (_, at) => committed(from + at));
    if (from <= base + entries.length) this.counts.replaced++;
    await this.#append(log, from, more);
    const known = this.#model.commit + this.#random.below(from + count - this.#model.commit);
    this.#set({ ...this.#model, commit: Math.max(this.#model.commit, known) });
  }

  /** The first index at which the log does not have what is committed. */
  #parting(): number {
    const { base, entries } = this.#model;
    const wrong = entries.findIndex(({ term }, at) => term !== committed(base + 1 + at).term);
    return base + 1 + (wrong < 0 ? entries.length : wrong);
  }

  async #appendDivergent(log: NodeLog, from: number, count: number): Promise<void> {
    const { base, entries } = this.#model;
    const before = entries[from - base - 2]?.term ?? termAt(base);
    this.#divergentTerm = Math.max(this.#divergentTerm + 2, before + 1 - (before % 2));
    // Odd, and not below what stands before it.
    const term = this.#divergentTerm;
    const more = Array.from({ length: count }, (_, at) => {
      const index = from + at;
      const kind: EntryKind = index % 4 === 0 ? "membership" : "command";
      return { term, kind, payload: payloadOf(kind, index + 1, `d${index}`) };
    });
    await this.#append(log, from, more);
  }

  async #append(log: NodeLog, from: number, more: readonly ModelEntry[]): Promise<void> {
    const { base, entries } = this.#model;
    const next = { ...this.#model, entries: [...entries.slice(0, from - base - 1), ...more] };
    this.#possible = [this.#model, next];
    const records: EntryRecord[] = more.map(({ term, kind, payload }, at) => ({
      kind: "entry",
      groupId,
      entryKind: kind,
      term,
      index: from + at,
      payload,
    }));
    await log.append(records);
    this.#set(next);
  }

  async #snapshot(log: NodeLog): Promise<void> {
    const { commit } = this.#model;
    const index = commit + this.#random.below(20);
    if (index === 0) return;
    this.#offered = Math.max(this.#offered, index);
    const membership = committedMembership(index);
    const own = this.#ownTerm(index);
    const installed = this.#installed(index);
    // What keeps nothing stands where its log begins.
    if (this.#isWitness) this.#possible = [this.#model, installed];
    await log.append([{ kind: "base", groupId, index, term: termAt(index), membership }]);
    // A leader may go on sending what it has meanwhile.
    if (!this.#isWitness && this.#random.below(3) === 0) await this.#appendCommitted(log, 2);
    if (!this.#isWitness && this.#random.below(3) === 0) {
      this.counts.failedInstalls++;
      if (this.#random.below(2) > 0) return;
      // The machine may have reached it by itself.
      const adopted = log.adoptBase(groupId, this.#machine()).index;
      const { base, entries, machine } = this.#model;
      ok(adopted === base || (adopted > base && adopted <= machine));
      this.#set({ ...this.#model, base: adopted, entries: entries.slice(adopted - base) });
      return;
    }
    if (index < this.#model.commit) return;
    this.counts.snapshots++;
    if (own !== undefined && own !== termAt(index)) this.counts.divergentBases++;
    this.#set(this.#installed(index));
    log.adoptBase(groupId, this.#machine());
  }

  #ownTerm(index: number): number | undefined {
    const { base, entries } = this.#model;
    return index === base ? termAt(base) : entries[index - base - 1]?.term;
  }

  /** Returns the state after a raft snapshot up to an entry. */
  #installed(index: number): Model {
    const { base, entries } = this.#model;
    const isKept = this.#ownTerm(index) === termAt(index);
    const kept = isKept ? entries.slice(index - base) : [];
    return { base: index, entries: kept, commit: index, machine: index };
  }

  #set(model: Model): void {
    this.#model = model;
    this.#possible = [model];
  }

  /** Compares the running log with the model: they are equal. */
  #checkLive(log: NodeLog, why: string): void {
    const { base, entries } = this.#model;
    const found = log.storedLog(groupId).base;
    deepEqual([found.index, found.term], [base, termAt(base)], why);
    deepEqual(log.storedLog(groupId).memberships[0].membership, committedMembership(base), why);
    equal(log.storedLog(groupId).lastIndex, base + entries.length, why);
    equal(log.storedLog(groupId).memberships.length, 1 + entries.filter(isMembership).length, why);
  }

  /** Compares a log that was opened with the models that are possible. It may begin before the model's base. */
  #check(log: NodeLog, why: string): void {
    const stored = log.storedLog(groupId);
    const base = log.storedLog(groupId).base;
    const { lastIndex } = stored;
    const read = [...log.entriesOf(groupId, base.index + 1)].map(textOf);
    const wantedOf = ({ base: begin, entries }: Model) => {
      const own = entries.slice(Math.max(0, base.index - begin)).map(textOf);
      for (let index = begin; index > base.index; index--) own.unshift(textOf(committed(index)));
      return own;
    };
    const model =
      this.#possible.find((one) =>
        one.base + one.entries.length === lastIndex && wantedOf(one).join() === read.join() &&
        base.index <= Math.max(one.base, one.machine)
      ) ?? this.#possible[0];
    const wanted = wantedOf(model);
    deepEqual(read, wanted, why);
    equal(lastIndex, model.base + model.entries.length, `${why}: the end`);
    const highest = Math.max(model.base, model.machine);
    ok(base.index <= highest, `${why}: begins at ${base.index}, behind ${highest}`);
    for (let index = base.index + 1; index <= lastIndex; index += 3) {
      const [entry] = stored.entries(index, { to: lastIndex, sizeBytesMax: 1 });
      equal(textOf(entry), wanted[index - base.index - 1], why);
      equal(stored.termOf(index), entry.term, why);
    }
    const isNew = base.index === 0 && log.storedLog(groupId).memberships.length === 0;
    if (!isNew) {
      deepEqual(
        [base.term, stored.termOf(base.index)],
        [termAt(base.index), termAt(base.index)],
        why,
      );
      deepEqual(stored.memberships[0].membership, committedMembership(base.index), why);
    }
    const known = Array.from(
      { length: Math.max(0, model.base - base.index) },
      (_, at) => committed(base.index + 1 + at),
    );
    const entries = [...known, ...model.entries.slice(Math.max(0, base.index - model.base))];
    this.#set({ ...model, base: base.index, entries });
    if (isNew) return;
    equal(
      log.storedLog(groupId).memberships.length,
      1 + this.#model.entries.filter(isMembership).length,
      `${why}: memberships`,
    );
  }
}

function isMembership({ kind }: ModelEntry): boolean {
  return kind === "membership";
}

function textOf({ term, kind, payload }: ModelEntry): string {
  return `${term} ${kind} ${latin1Decode(payload, 0, payload.length)}`;
}
