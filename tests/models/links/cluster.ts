/**
 * A cluster as links see it: the real records in a small tree, a log of changed keys, and one state with all that it
 * knows. A taker sends an ask, and the giver answers with a page, which may be late, lost or doubled.
 *
 * @module
 */
import {
  everywhere,
  type Knowledge,
  seenOf,
  united,
  within,
} from "../../../server/links/knowledge.ts";
import type { KeyRange } from "../../../sharding/shard/model/key_codec.ts";
import { changeWrites, type TreeWrite } from "../../../sharding/shard/conflicts/change.ts";
import { readRecord, type RecordReading } from "../../../sharding/shard/conflicts/record.ts";
import type { LinkSettings } from "../../../sharding/shard/conflicts/settings.ts";
import {
  covers,
  nameText,
  type Seen,
  type Write,
} from "../../../sharding/shard/conflicts/write.ts";
import { linkSpaces } from "../../../storage/mod.ts";
import { sent, settingsOf, Tree } from "../../sharding/shard/conflicts/fixture.ts";

/** All keys, in order. */
export const allKeys = ["k0", "k1", "k2", "k3"];

/** Mistakes in the protocol. Those in the rule are planted in its source, by `tests/mutation/rule_bugs.ts`. */
export const mistakes = [
  "deletes go by age alone",
  "a copy skips what is gone",
  "a piece speaks for all keys",
  "a page claims the present",
  "the position moves when it is sent",
  "a page for a former self is taken",
  "a restore keeps the identity",
  "a restore brings keys alone",
  "a setback goes unnoticed",
  "a start that a peer has not confirmed keeps its past",
  "knowledge of a former self is refused",
  "what is told is left out",
  "a key without writes is left out",
  "nothing is doubted",
  "sums outlive a join",
  "rows come with the first piece",
  "clocks are trusted",
  "a recovery trusts its knowledge",
  "a recovered cluster gives at once",
  "a page of a recovered giver removes",
] as const;

/** One of {@linkcode mistakes}. */
export type Mistake = typeof mistakes[number];

/** The state that each join compares and sets. */
interface State {
  readonly version: number;
  readonly knowledge: Knowledge;
  /** Writes that may have gone here without a change that says so. They are never left out of a page. */
  readonly doubted: Knowledge;
  /** The knowledge of each cluster, by its place. */
  readonly rows: readonly Knowledge[];
  /** By the giver's place. Without a position it copies. */
  readonly positions: ReadonlyMap<number, Position>;
}

/** All up to `after` is here. So are the keys before `start` as of `upTo`. */
interface Position {
  readonly after?: number;
  readonly upTo?: number;
  readonly start?: string;
}

interface Offered {
  readonly writes: readonly Write[];
  readonly isTold: boolean;
}

/** The answer to an ask. */
export interface Page {
  readonly giver: number;
  readonly taker: number;
  readonly identities: string;
  readonly asked: Position | undefined;
  readonly stateVersion: number;
  readonly next: Position;
  readonly isCopy: boolean;
  /** Set if its giver may have lost writes that the taker holds. */
  readonly mayLack: boolean;
  readonly knowledge: Knowledge;
  readonly rows: readonly Knowledge[];
  readonly offers: ReadonlyMap<string, Offered>;
  /** For the oracle alone: the deeds that the giver had met. */
  readonly met: ReadonlyMap<string, bigint>;
}

interface Commit {
  readonly version: number;
  readonly keys: readonly string[];
  readonly state: State;
  readonly met: ReadonlyMap<string, bigint>;
}

const scope: KeyRange = { start: "k", end: "l" };
const names = (writes: readonly Write[]) => writes.map(nameText).sort().join();

export class Cluster {
  store = new Tree();
  links: LinkSettings;
  /** Own clock less the true time. */
  clockError = 0;
  /** Oldest first. Changes up to `logStart` were let go. */
  commits: Commit[];
  logStart = 0;
  state: State = { version: 0, knowledge: [], doubted: [], rows: [], positions: new Map() };
  /** For the oracle alone: the deeds that it has met, by key. */
  met: ReadonlyMap<string, bigint> = new Map();
  /** After a recovery: the places of the peers that it has yet to copy from. */
  lenders: readonly number[] = [];

  constructor(
    readonly place: number,
    readonly world: { time: number; readonly mistake?: Mistake },
  ) {
    this.links = settingsOf(place + 1);
    this.commits = [{ version: 1, keys: [], state: this.state, met: this.met }];
  }

  get identity(): number {
    return this.links.pasts[this.links.pasts.length - 1].identity;
  }

  get lastVersion(): number {
    return this.commits[this.commits.length - 1].version;
  }

  /** Returns the context of the next commit. */
  next(): RecordReading & { readonly writer: string } {
    const version = Math.max(this.world.time + this.clockError, this.lastVersion + 1);
    return { store: this.store, links: this.links, version, writer: "" };
  }

  commit(writes: readonly TreeWrite[], version = this.next().version): void {
    this.store.write(writes, version);
    const keys = writes.flatMap((write) => {
      if ("key" in write) return write.key;
      return write.entry.startsWith(linkSpaces.record) && write.bytes ? write.entry.slice(-2) : [];
    });
    this.commits.push({ version, keys, state: this.state, met: this.met });
  }

  /** Returns what it knows at a version: its state, and its own pasts. */
  knowledge({ knowledge } = this.state, version = this.lastVersion): Knowledge {
    const { pasts } = this.links;
    const own = pasts.map(({ identity }, place) =>
      [identity, Math.min(version, pasts.at(place + 1)?.after ?? version)] as const
    );
    return united(knowledge, everywhere([scope], new Map(own)));
  }

  /** Returns the knowledge by which it takes from a giver. */
  knownTo({ place }: Cluster): Knowledge {
    const isTrusted = this.world.mistake === "a recovery trusts its knowledge";
    return this.lenders.includes(place) && !isTrusted ? [] : this.knowledge();
  }

  /** Returns the writes of a key that some clusters are known to have met. */
  metBy(places: readonly number[], key: string): Seen {
    const own = seenOf(this.knowledge(), key);
    if (this.world.mistake === "deletes go by age alone") return own;
    const rows = places.filter((place) => place !== this.place)
      .map((place) => seenOf(this.state.rows[place] ?? [], key));
    return new Map([...own].map(([identity, version]) => [
      identity,
      Math.min(version, ...rows.map((row) => row.get(identity) ?? 0)),
    ]));
  }

  /** Sets its position in a giver's log. */
  move(giver: number, position: Position): void {
    const positions = new Map(this.state.positions).set(giver, position);
    this.state = { ...this.state, version: this.state.version + 1, positions };
  }

  /** Answers an ask with some commits, or with a piece of them or of a copy. */
  give(taker: Cluster, size: { readonly commitCount: number; readonly keyCount: number }): Page {
    const { mistake } = this.world;
    const asked = taker.state.positions.get(this.place);
    const isCopy = asked?.after === undefined || asked.after < this.logStart;
    const after = isCopy ? undefined : asked.after;
    const later = this.commits.filter(({ version }) => version > (after ?? 0));
    const held = later.find(({ version }) => version === asked?.upTo && version >= this.logStart);
    // Pieces of changes say nothing of the keys that a copy has to compare.
    const goesOn = held !== undefined && after === asked?.after;
    const last = (goesOn ? held : isCopy ? undefined : later.at(size.commitCount - 1)) ??
      this.commits[this.commits.length - 1];
    const start = (goesOn ? asked?.start : undefined) ?? "k";
    const keys = allKeys.filter((key) => key >= start);
    const end = keys.splice(size.keyCount).at(0);
    const changed = later.filter(({ version }) => version <= last.version).flatMap(({ keys }) =>
      keys
    );
    const known = taker.knownTo(this);
    const offers = new Map<string, Offered>();
    for (const key of keys.filter((key) => isCopy || changed.includes(key))) {
      const { writes, toldAt } = readRecord(key, { ...this.next(), version: last.version });
      const isTold = toldAt > (after ?? 0);
      const isLeftOut = isCopy
        ? names(writes) === names(readRecord(key, taker.next()).writes) ||
          (writes.length === 0 && mistake === "a copy skips what is gone")
        : (!isTold || mistake === "what is told is left out") &&
          (writes.length > 0 || mistake === "a key without writes is left out") &&
          writes.every((write) =>
            covers(seenOf(known, key), write) && !covers(seenOf(taker.state.doubted, key), write)
          );
      if (!isLeftOut) offers.set(key, { writes: writes.map(sent), isTold });
    }
    const next = end === undefined
      ? { after: last.version }
      : { after, upTo: last.version, start: end };
    if (mistake === "the position moves when it is sent") taker.move(this.place, next);
    const range = mistake === "a piece speaks for all keys"
      ? scope
      : { start, end: end ?? scope.end };
    const state = mistake === "a page claims the present" ? this.state : last.state;
    const knowledge = this.knowledge(state, last.version);
    const rows = Object.assign([...state.rows], { [this.place]: knowledge });
    return {
      giver: this.place,
      taker: taker.place,
      identities: `${this.identity} ${taker.identity}`,
      asked: taker.state.positions.get(this.place),
      stateVersion: taker.state.version,
      next,
      isCopy,
      mayLack: this.lenders.includes(taker.place) &&
        mistake !== "a page of a recovered giver removes",
      knowledge: within(knowledge, [range]),
      rows: end === undefined || mistake === "rows come with the first piece" ? rows : [],
      offers,
      met: new Map(keys.map((key) => [key, last.met.get(key) ?? 0n])),
    };
  }

  /** Joins a page, unless it is the answer to an older ask. */
  take(page: Page, giver: Cluster): void {
    const { state, world: { mistake } } = this;
    const isForOther = page.identities !== `${giver.identity} ${this.identity}` ||
      page.asked !== state.positions.get(page.giver);
    const isFormer = !page.identities.endsWith(` ${this.identity}`);
    if (isForOther && !(isFormer && mistake === "a page for a former self is taken")) return;
    // Another page may have brought a write to a key whose sum was equal.
    if (page.isCopy && page.stateVersion !== state.version && mistake !== "sums outlive a join") {
      return;
    }
    const context = this.next();
    const own = this.knownTo(giver);
    const mayGive = giver.lenders.every((one) => one === this.place && own.length === 0);
    if (!mayGive && mistake !== "a recovered cluster gives at once") return;
    if (page.next.after !== undefined) {
      this.lenders = this.lenders.filter((one) => one !== page.giver);
    }
    const writes = [...page.offers].flatMap(([key, { writes, isTold }]) => {
      const known = writes.filter((write) => covers(seenOf(own, key), write));
      const fresh = writes.filter((write) => !known.includes(write));
      return changeWrites(
        key,
        { known, fresh, seen: seenOf(page.mayLack ? [] : page.knowledge, key), isTold },
        context,
      );
    });
    const refused = mistake === "knowledge of a former self is refused"
      ? this.links.pasts.map(({ identity }) => identity)
      : [this.identity];
    const told = page.knowledge.map((range) => ({
      ...range,
      seen: new Map([...range.seen].filter(([identity]) => !refused.includes(identity))),
    }));
    const isDoubted = mistake !== "nothing is doubted" &&
      (page.isCopy ||
        [...page.offers.values()].some((one) => one.isTold || one.writes.length === 0));
    const rows = [...state.rows];
    page.rows.forEach((row, place) => rows[place] = united(rows[place] ?? [], row ?? []));
    const doubted = isDoubted ? united(state.doubted, told) : state.doubted;
    this.state = { ...state, knowledge: united(state.knowledge, told), doubted, rows };
    this.move(page.giver, page.next);
    const met = new Map(this.met);
    for (const [key, deeds] of page.met) met.set(key, deeds | (met.get(key) ?? 0n));
    this.met = met;
    this.commit(writes, context.version);
  }

  /** Returns a copy of all that it has. */
  backup(): Cluster {
    const copy = Object.assign(new Cluster(this.place, this.world), this);
    return Object.assign(copy, { store: new Tree(this.store), commits: [...this.commits] });
  }

  /** Begins a new past, which has all versions above one. */
  beginPast(identity: number, after: number): void {
    this.links = { ...this.links, pasts: [...this.links.pasts, { identity, after }] };
  }
}
