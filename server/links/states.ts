/**
 * The states of links, as the node that works for them has last read or written them. Each is JSON in the first shard.
 *
 * | state       | has                                                     | changes with          |
 * | ----------- | ------------------------------------------------------- | --------------------- |
 * | `book`      | the links, with the IDs of their tokens                 | orders, pages given   |
 * | `taken`     | the knowledge, and the place in each peer's log         | each page             |
 * | `directory` | the rows of all clusters, and what each of them has met | links, and each 5 s   |
 *
 * The settings, which all shards have, hold a copy of the link definitions. So these survive a forced recovery of
 * the first shard from a stale replica.
 *
 * A commit names the versions that it has read. So two nodes that both work for links do no harm.
 * On disk: fields may be added, never changed.
 *
 * @module
 */
import {
  type Clock,
  coverageMark,
  type Deadline,
  raceWindow,
  Semaphore,
} from "../../storage/env/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { CommandResult } from "../../sharding/shard/model/command_result.ts";
import type { Link } from "../../sharding/shard/commands/link.ts";
import type { Database } from "../../sharding/shard/api/database.ts";
import { checkDeadline } from "../../sharding/shard/model/failures.ts";
import {
  type Links,
  type LinkSettings,
  type Past,
  unnamedLinks,
} from "../../sharding/shard/conflicts/settings.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";
import {
  isSameRow,
  joinedRows,
  type Met,
  metsShape,
  rangesOf,
  refusal,
  type Row,
  rowsShape,
} from "./directory.ts";
import { everywhere, type Knowledge, united, within } from "./knowledge.ts";
import type { LinkDirection, LinkError, LinkView } from "./link_admin.ts";
import type { LinkTokens, StoredAddress } from "./link_tokens.ts";
import { type End, type Place, placeFields, startsShape, type Terms } from "./message.ts";
import type { LinkReads } from "./reads.ts";
import * as is from "./shape.ts";

/** The state of a link, as operators see it. */
export type Status = Pick<LinkView, "state" | "reason" | "detail">;

/** A link. */
export interface Definition {
  /** The time at which it was added here. */
  readonly id: number;
  /** The own identity for which it was added or resumed. Under another one it is silent. */
  readonly identity: number;
  readonly peer: End;
  /** The identities that the peer has had before. */
  readonly former: readonly number[];
  /** Undefined if the peer calls. */
  readonly address?: StoredAddress;
  readonly prefixes: readonly string[];
  readonly direction: LinkDirection;
  readonly terms: Terms;
  readonly aheadMicros?: number;
  /** Keys that differed in the last check that this side requested. */
  readonly differingCount?: number;
  /** Nothing above it was given to the peer. It has no margin: commits that are lost could hide in one. */
  readonly givenAt: number;
  /** The log is held from here on; 0 for not at all. */
  readonly heldAt: number;
  readonly status: Status & { readonly sinceMicros: number };
}

/** All links. */
export interface Book {
  readonly links: readonly Definition[];
  /** The ids of both ends of the last links that were removed. */
  readonly removedIds: readonly number[];
  /** The address of this cluster. */
  readonly url?: string;
  /** The highest `givenAt` there has been. */
  readonly givenAt: number;
  /** Set if the cluster has lost commits of this identity. It has those up to `after`. */
  readonly setBack?: { readonly identity: number; readonly after: number };
  /** The last start of all nodes. It counts until something is given. All up to `after` was there before it. */
  readonly start?: {
    readonly identity: number;
    readonly after: number;
    readonly givenAt: number;
    /** The time of the start, as a version. Release 0.6.0 does not record it. */
    readonly at?: number;
  };
  /** The `at` of the last starts, oldest first. Pages carry them, and peers echo them. */
  readonly starts?: readonly number[];
  /** The pasts that have begun because a peer was silent, each with the identity before it. */
  readonly unconfirmed?: readonly (Past & { readonly former: number })[];
  /** The recoveries that the cluster had behind it when this identity began. */
  readonly recoveries?: { readonly identity: number; readonly names: readonly string[] };
  /** The peers that may hold writes which a recovery has lost here, until it has copied from them. */
  readonly lenders?: readonly string[];
}

/** The place in a peer's log. It counts only while both ends are those of `pair`. */
interface Progress extends Place {
  readonly pair: string;
  /** The `starts` of the last page. */
  readonly starts?: readonly number[];
}

/** A commit that has joined keys, and the knowledge around it. */
export interface Join {
  readonly version: number;
  readonly atMs: number;
  readonly before: Knowledge;
  readonly after: Knowledge;
}

interface Contents {
  book: Book;
  taken: {
    readonly knowledge: Knowledge;
    /** Writes that may be known only because a peer had let them go. Others may still hold them. */
    readonly doubted: Seen;
    readonly places: readonly Progress[];
  };
  directory: {
    readonly rows: readonly Row[];
    readonly mets: readonly Met[];
    /** The other identities that accept exact writes (`capabilities.ts`). */
    readonly exact?: readonly number[];
    /** The roots of the other clusters that accept tagged sessions (`session_tags.ts`). */
    readonly acceptTags?: readonly number[];
  };
}

/** Dependencies of {@linkcode States}. */
export interface StatesConfig {
  readonly reads: LinkReads;
  readonly database: Pick<Database, "run">;
  readonly tokens: LinkTokens;
  readonly clock: Clock;
  /** Aborted when the work on this node ends. */
  readonly signal: AbortSignal;
}

const stepMsMax = 10_000;
/** Time that a cluster gets to bring its writes to all its peers by itself. */
const recentMs = 600;
const attemptCountMax = 8;
const empty: Contents = {
  book: { links: [], removedIds: [], givenAt: 0 },
  taken: { knowledge: [], doubted: new Map(), places: [] },
  directory: { rows: [], mets: [] },
};
const names = ["book", "taken", "directory"] as const;
const shapes: { [Name in keyof Contents]: is.Shape<Contents[Name]> } = {
  book: (value) => value as Book,
  taken: is.object({
    knowledge: is.knowledge,
    doubted: is.seen,
    places: is.list(
      is.object<Progress>({ ...placeFields, pair: is.text(256), starts: startsShape }),
      256,
    ),
  }),
  directory: is.object<Contents["directory"]>({
    rows: rowsShape,
    mets: metsShape,
    exact: is.maybe(is.list(is.identity, 1_024)),
    acceptTags: is.maybe(is.list(is.identity, 1_024)),
  }),
};

/** Thrown if a commit has met other states or settings than it has read. */
class StaleError extends ShardError {
  constructor() {
    super("contended", "Cannot change links: they were changed meanwhile");
  }
}

/** See the module. */
export class States {
  /** Undefined until the cluster has had a link. */
  links: Links | undefined;
  readonly #config: StatesConfig;
  readonly #contents = { ...empty };
  readonly #versions = { book: 0, taken: 0, directory: 0 };
  readonly #sleepers = new Set<() => void>();
  /** The settings of a cluster that has policies, but has had no link. They have no name. */
  #unnamed: Links | undefined;
  #joins: readonly Join[] = [];
  #isStale = true;
  readonly #changes = new Semaphore(1);

  constructor(config: StatesConfig) {
    this.#config = config;
    config.signal.addEventListener("abort", () => this.wake());
  }

  get book(): Book {
    return this.#contents.book;
  }

  get taken(): Contents["taken"] {
    return this.#contents.taken;
  }

  get directory(): Contents["directory"] {
    return this.#contents.directory;
  }

  /** The joins of the last moments, oldest first. */
  get recentJoins(): readonly Join[] {
    const sinceMs = this.#config.clock.monotonicMs() - recentMs;
    return this.#joins.filter(({ atMs }) => atMs > sinceMs);
  }

  /** The settings, where there must be some. */
  get settings(): Links {
    if (this.links === undefined) throw new StaleError();
    return this.links;
  }

  /** The present identity of this cluster; 0 before its first link. */
  get identity(): number {
    return this.links?.pasts.at(-1)?.identity ?? 0;
  }

  /** False until the states have been read, and after a commit has failed. */
  get isReady(): boolean {
    return !this.#isStale;
  }

  /** True once this node works for links no more. */
  get isEnded(): boolean {
    return this.#config.signal.aborted;
  }

  /** @throws {ShardError} `no_leader` once the work has ended. */
  checkWorking(): void {
    if (this.isEnded) throw new ShardError("no_leader", "This node no longer runs the links");
  }

  /** The end of a step that begins now. */
  get soon(): Deadline {
    return { deadlineMs: this.#config.clock.monotonicMs() + stepMsMax };
  }

  /** The directory, with the own row as it is now. */
  get rows(): readonly Row[] {
    const { name, pasts } = this.settings;
    const { url, links } = this.book;
    const { rows } = this.directory;
    const edges = links.filter(({ peer }) => peer.id > 0).map((link) => {
      const { peer: { name }, prefixes, direction, aheadMicros, status: { state } } = link;
      return { name, prefixes, direction, aheadMicros, isLost: /down|refused/.test(state) };
    });
    const { identity } = this;
    const stamp = (rows.at(0)?.stamp ?? 0) + 1;
    const own = { name, root: pasts[0].identity, identity, url, stamp, links: edges };
    return rows.length > 0 && isSameRow(rows[0], own) ? rows : joinedRows(own, rows);
  }

  /** Returns a link by the name of its peer. */
  find(name: string): Definition | undefined {
    return this.book.links.find(({ peer }) => peer.name === name);
  }

  /** Tells whether a peer may hold writes that a recovery has lost here. */
  isLender({ peer }: Definition): boolean {
    return this.book.lenders?.includes(peer.name) === true;
  }

  /** Returns the book in which a peer is no lender. */
  withoutLender({ peer }: Definition, book = this.book): Book {
    return { ...book, lenders: book.lenders?.filter((name) => name !== peer.name) };
  }

  /** Returns the book with a new or changed link. */
  with(link: Definition): Book {
    const others = this.book.links.filter(({ peer }) => peer.name !== link.peer.name);
    const links = [...others, link].sort((one, two) => one.peer.name < two.peer.name ? -1 : 1);
    return { ...this.book, links };
  }

  /** Returns the place in the log of a peer. A new end or identity on either side begins with a copy. */
  placeOf(link: Definition, { places } = this.taken): Place {
    const { position = 0, piece } = places.find(({ pair }) => pair === pairOf(link)) ?? {};
    return { position, piece };
  }

  /** Returns the starts that a peer has named in its last page. */
  startsOf(link: Definition): Progress["starts"] {
    return this.taken.places.find(({ pair }) => pair === pairOf(link))?.starts;
  }

  /** Returns what is known of the keys of a link, with the own writes up to a version. */
  knowledgeOf(link: Definition, upTo: number, { knowledge } = this.taken): Knowledge {
    const { pasts } = this.settings;
    const own = pasts.map(({ identity }, at) =>
      [identity, Math.min(upTo, pasts.at(at + 1)?.after ?? upTo)] as const
    );
    const ranges = rangesOf(link.prefixes);
    return united(within(knowledge, ranges), everywhere(ranges, new Map(own)));
  }

  /** Returns a state as of a version. @throws {ShardError} */
  async read<Name extends keyof Contents>(name: Name, at: number): Promise<Contents[Name]> {
    const found = await this.#config.reads.state(name, at, this.soon);
    if (found?.version === this.#versions[name]) return this.#contents[name];
    return found === undefined ? empty[name] : is.parsed(found.bytes, shapes[name]);
  }

  /** Resolves once the states have been read. @throws {ShardError} */
  async ready(options: Deadline): Promise<void> {
    if (this.#isStale) await this.change(() => {}, options);
  }

  /** Runs a change while no other does, and again if it has met newer states. @throws {ShardError} */
  change<Value>(run: () => Value | Promise<Value>, options?: Deadline): Promise<Value> {
    const { clock } = this.#config;
    return this.#changes.run(async () => {
      for (let count = 1;; count++) {
        this.checkWorking();
        if (options !== undefined) checkDeadline(clock.monotonicMs(), options.deadlineMs);
        if (this.#isStale) await this.load(options);
        try {
          return await run();
        } catch (error) {
          if (!(error instanceof StaleError) || count === attemptCountMax) throw error;
        }
      }
    });
  }

  /** In a change: reads all that was acknowledged until now. */
  async load(options = this.soon): Promise<void> {
    const { reads } = this.#config;
    const at = await reads.present(options);
    const links = await reads.settings(at, options);
    const found = await Promise.all(names.map((name) => reads.state(name, at, options)));
    [this.links, this.#unnamed] = links?.name ? [links, undefined] : [undefined, links];
    for (const [place, name] of names.entries()) {
      const { bytes, version = 0 } = found[place] ?? {};
      const content = bytes === undefined ? empty[name] : is.parsed<unknown>(bytes, shapes[name]);
      Object.assign(this.#contents, { [name]: content });
      this.#versions[name] = version;
    }
    const copy = links?.bookCopy;
    if (copy !== undefined && copy.version > this.#versions.book) {
      this.#contents.book = recoveredBook(this.book, { ...copy, identity: this.identity });
    }
    this.#isStale = false;
    this.wake();
  }

  /** In a change: copies the link definitions into the settings, if they have changed. */
  async copyBook(): Promise<void> {
    const { book, settings: { bookCopy, isRestored } } = this;
    // The settings of a restored cluster stay marked as such until a link is resumed.
    if (isRestored && book.links.every(({ identity }) => identity !== this.identity)) return;
    const text = new TextEncoder().encode(JSON.stringify(definitionsOf(book))).toBase64();
    if (text === bookCopy?.text) return;
    await this.declare({ bookCopy: { version: this.#versions.book, text } });
  }

  /** In a change: moves the tokens of earlier releases out of the book, and deletes those that no link uses. */
  async tidyTokens(): Promise<void> {
    const { tokens, reads } = this.#config;
    if (this.book.links.some((link) => tokens.isMovable(link))) {
      await this.commit({ book: this.book });
    }
    if (tokens.unused(this.book.links, reads.versionNow).length === 0) return;
    // A former leader's book would lack the tokens of its successor.
    const loadedAtMicros = reads.versionNow;
    await this.load();
    await tokens.remove(tokens.unused(this.book.links, loadedAtMicros), this.soon);
  }

  /** In a change: commits new states, and changes of keys with them. Returns the version. */
  async commit(next: Partial<Contents>, changes: Link["changes"] = []): Promise<number> {
    if (next.book?.links.some((link) => this.#config.tokens.isMovable(link))) {
      next = { ...next, book: await this.#withoutTokens(next.book) };
    }
    const changed = names.filter((name) => next[name] !== undefined);
    const states = changed.map((name) => ({
      name,
      before: this.#versions[name],
      bytes: new TextEncoder().encode(is.jsonOf(next[name])),
    }));
    const settingsVersion = this.settings.version;
    if (changes.length > 0) await raceWindow("link state");
    const version = await this.#run({ kind: "link", settingsVersion, states, changes });
    if (next.taken !== undefined && changes.length > 0) {
      const around = { before: this.taken.knowledge, after: next.taken.knowledge };
      const join = { version, atMs: this.#config.clock.monotonicMs(), ...around };
      this.#joins = [...this.recentJoins, join];
    }
    for (const name of changed) {
      Object.assign(this.#contents, { [name]: next[name] });
      this.#versions[name] = version;
    }
    this.wake();
    return version;
  }

  /** In a change: declares other settings. @throws {LinkError} `refused` if the catalog forbids a prefix. */
  async declare(changed: Partial<LinkSettings>): Promise<void> {
    const { version: before, isRestored: _, ...old } = this.links ?? this.#unnamed ?? unnamedLinks;
    const next = { ...old, ...changed };
    const settings = JSON.stringify(next);
    const declaration = { action: "set_links", prefix: "", before, settings } as const;
    const version = await this.#run({ kind: "declare", declaration });
    this.links = { ...next, version, isRestored: false };
    this.wake();
  }

  /** Ends all naps. */
  wake(): void {
    for (const wake of this.#sleepers) wake();
  }

  /** Resolves after a time, or once something has changed or the work has ended. */
  nap(delayMs: number, signal = this.#config.signal): Promise<void> {
    if (signal.aborted || this.#config.signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = () => {
        timer?.cancel();
        this.#sleepers.delete(wake);
        if (signal !== this.#config.signal) signal.removeEventListener("abort", wake);
        resolve();
      };
      const { clock } = this.#config;
      const timer = delayMs < Infinity ? clock.setTimer(Math.max(1, delayMs), wake) : undefined;
      this.#sleepers.add(wake);
      if (signal !== this.#config.signal) signal.addEventListener("abort", wake);
    });
  }

  async #withoutTokens(book: Book): Promise<Book> {
    const { tokens, reads } = this.#config;
    const options = { ...this.soon, nowMicros: reads.versionNow };
    return {
      ...book,
      links: await Promise.all(book.links.map((link) => tokens.move(link, options))),
    };
  }

  async #run(command: Parameters<Database["run"]>[0]): Promise<number> {
    let result: CommandResult | undefined;
    try {
      result = await this.#config.database.run(command, this.soon);
    } finally {
      if (result?.outcome !== "committed") this.#isStale = true;
    }
    if (result.outcome === "committed") return result.version;
    coverageMark("race lost: link state", result.outcome === "condition_failed");
    if (result.outcome !== "refused") throw new StaleError();
    throw catalogRefusal(result);
  }
}

/** The part of the book that does not change with traffic. */
interface BookCopy extends Pick<Book, "removedIds" | "url"> {
  readonly links: readonly Omit<Definition, "givenAt" | "heldAt" | "status">[];
}

function definitionsOf({ links, removedIds, url }: Book): BookCopy {
  return {
    links: links.map(({ id, identity, peer, former, address, prefixes, direction, terms }) => (
      { id, identity, peer, former, address, prefixes, direction, terms }
    )),
    removedIds,
    url,
  };
}

/** Returns a stale book with the definitions of a newer copy. It knows no recovery, so a new timeline begins. */
function recoveredBook(
  stale: Book,
  { text, version, identity }: NonNullable<LinkSettings["bookCopy"]> & {
    readonly identity: number;
  },
): Book {
  const copy: BookCopy = JSON.parse(new TextDecoder().decode(Uint8Array.fromBase64(text)));
  const status = { state: "copying", sinceMicros: version } as const;
  const links = copy.links.map((link) => (
    { givenAt: 0, heldAt: 0, status, ...stale.links.find(({ id }) => id === link.id), ...link }
  ));
  return { ...stale, ...copy, links, recoveries: { identity, names: [] } };
}

/** Returns the refusal of a prefix that the catalog has something against. */
export function catalogRefusal({ reason, key }: { reason: string; key: string }): LinkError {
  if (reason === "leased") {
    return refusal(reason, `the key ${JSON.stringify(key)} is attached to a lease`);
  }
  const what = reason === "partitioned" ? "is partitioned" : "has a unique index";
  return refusal(reason, `the prefix ${JSON.stringify(key)} ${what}`);
}

/** Names both ends of a link as they are now. */
export function pairOf({ id, identity, peer }: Definition): string {
  return [id, identity, peer.id, peer.identity].join();
}
