/**
 * The API-issued tokens of a cluster: an immutable table, in which no lookup or change reads all tokens.
 *
 * Its JSON is the array of its tokens, in the order in which they were added. An index is built at its first use, and
 * derived tables then maintain it, so a thread pays only for the lookups that it makes.
 *
 * @module
 */
import { type MadeToken, secretEndsOf } from "./made_token.ts";
import { type Probe, SortedList } from "./sorted_list.ts";

/** A token that was added (no `before`), removed (no `after`) or replaced. */
export interface TokenChange {
  readonly id: string;
  readonly before?: MadeToken;
  readonly after?: MadeToken;
}

type Key = string | number;

interface Row {
  /** Rises with each added token. It differs between nodes. */
  readonly place: number;
  readonly token: MadeToken;
}

interface Entry {
  readonly key: Key;
  readonly place: number;
}

const keysOf = {
  id: ({ id }) => [id],
  name: ({ name }) => [name],
  digest: (token) => secretEndsOf(token).map(([digest]) => digest),
  prefix: ({ rights }) => rights.map(({ prefix }) => prefix),
  maker: ({ makers }) => makers,
  tenant: ({ id, tenant }) => tenant === id ? [] : [tenant],
  expiry: ({ expiresAtMicros }) => expiresAtMicros === undefined ? [] : [expiresAtMicros],
  secretEnd: (token) => secretEndsOf(token).map(([, end]) => end).filter(Number.isFinite),
} as const satisfies Record<string, (token: MadeToken) => readonly Key[]>;

type IndexName = keyof typeof keysOf;

/** Tokens with unique IDs. */
export class TokenTable {
  static readonly empty: TokenTable = TokenTable.of([]);
  readonly #rows: SortedList<Row>;
  readonly #indexes: Map<IndexName, SortedList<Entry>>;
  readonly #nextPlace: number;
  readonly size: number;
  /** The sum of {@linkcode sizeOf}. */
  readonly sizeBytes: number;
  /** All tokens, as a new array. It is an own property, so that structural comparisons see the tokens. */
  declare readonly all: readonly MadeToken[];

  private constructor(
    rows: SortedList<Row>,
    indexes: Map<IndexName, SortedList<Entry>>,
    totals: { readonly nextPlace: number; readonly size: number; readonly sizeBytes: number },
  ) {
    this.#rows = rows;
    this.#indexes = indexes;
    this.#nextPlace = totals.nextPlace;
    this.size = totals.size;
    this.sizeBytes = totals.sizeBytes;
    Object.defineProperty(this, "all", { enumerable: true, get: listTokens });
  }

  static of(tokens: readonly MadeToken[]): TokenTable {
    const rows = SortedList.of(tokens.map((token, place) => ({ place, token })));
    const sizeBytes = tokens.reduce((sum, token) => sum + sizeOf(token), 0);
    const { length: size } = tokens;
    return new TokenTable(rows, new Map(), { nextPlace: size, size, sizeBytes });
  }

  *[Symbol.iterator](): Generator<MadeToken, undefined> {
    for (const { token } of this.#rows.from(() => 0)) yield token;
  }

  toJSON(): readonly MadeToken[] {
    return this.all;
  }

  get(id: string): MadeToken | undefined {
    return this.#find("id", id)?.token;
  }

  named(name: string): MadeToken | undefined {
    return this.#find("name", name)?.token;
  }

  /** Finds a token by its current or its previous secret. */
  withDigest(digest: string): MadeToken | undefined {
    return this.#find("digest", digest)?.token;
  }

  /** Returns the tokens with any permission on a prefix that begins with `prefix`. */
  under(prefix: string): MadeToken[] {
    return this.#range("prefix", prefix, (key) => String(key).startsWith(prefix));
  }

  /** Returns the tokens whose permissions all lie within a prefix. */
  within(prefix: string): MadeToken[] {
    return this.under(prefix).filter(({ rights }) =>
      rights.every((right) => right.prefix.startsWith(prefix))
    );
  }

  /** Returns the tokens that have a token among their makers. */
  descendantsOf(id: string): MadeToken[] {
    return this.#range("maker", id, (key) => key === id);
  }

  /** Returns the tokens that use the shares of another token. */
  sharingWith(tenant: string): MadeToken[] {
    return this.#range("tenant", tenant, (key) => key === tenant);
  }

  expiredBy(nowMicros: number): MadeToken[] {
    return this.#range("expiry", -Infinity, (key) => Number(key) <= nowMicros);
  }

  /** Returns the tokens with a current or previous secret that ends in [fromMicros, toMicros]. */
  withSecretEnding(fromMicros: number, toMicros: number): MadeToken[] {
    return this.#range("secretEnd", fromMicros, (key) => Number(key) <= toMicros);
  }

  /** Returns the first end of a secret after a time, or `Infinity`. */
  nextSecretEnd(afterMicros: number): number {
    return Number(this.#index("secretEnd").first(entryAt(afterMicros, Infinity))?.key ?? Infinity);
  }

  /** Adds a token, or replaces the one with its ID. */
  with(token: MadeToken): TokenTable {
    return this.#changed(token.id, token);
  }

  without(ids: Iterable<string>): TokenTable {
    return [...ids].reduce<TokenTable>((table, id) => table.#changed(id), this);
  }

  /** Returns the differences from another table: removals first, each kind in the order of its table. */
  changesSince(earlier: TokenTable): TokenChange[] {
    if (earlier === this) return [];
    const [before, after] = [[earlier, this], [this, earlier]].map(([one, other]) =>
      new Map(one.#rows.without(other.#rows).map(({ token }) => [token.id, token]))
    );
    return [...before.keys().filter((id) => !after.has(id)), ...after.keys()]
      .map((id) => ({ id, before: before.get(id), after: after.get(id) }));
  }

  #changed(id: string, token?: MadeToken): TokenTable {
    const { place = this.#nextPlace, token: known } = this.#find("id", id) ?? {};
    if (known === token) return this;
    const indexes = new Map(this.#indexes);
    for (let [name, index] of indexes) {
      const [before, after] = [known, token].map((one): readonly Key[] =>
        one ? keysOf[name](one) : []
      );
      for (const key of before) if (!after.includes(key)) index = index.with(entryAt(key, place));
      for (const key of after) {
        if (!before.includes(key)) index = index.with(entryAt(key, place), { key, place });
      }
      indexes.set(name, index);
    }
    return new TokenTable(this.#rows.with(rowAt(place), token && { place, token }), indexes, {
      nextPlace: Math.max(this.#nextPlace, place + 1),
      size: this.size + (token ? 1 : 0) - (known ? 1 : 0),
      sizeBytes: this.sizeBytes + (token ? sizeOf(token) : 0) - (known ? sizeOf(known) : 0),
    });
  }

  #find(name: IndexName, key: Key): Row | undefined {
    const entry = this.#index(name).first(entryAt(key, -1));
    return entry?.key === key ? this.#rows.first(rowAt(entry.place)) : undefined;
  }

  /** Returns the tokens of consecutive entries, in the order of the table. */
  #range(name: IndexName, start: Key, isInside: (key: Key) => boolean): MadeToken[] {
    const places = new Set<number>();
    for (const { key, place } of this.#index(name).from(entryAt(start, -1))) {
      if (!isInside(key)) break;
      places.add(place);
    }
    return [...places].sort((left, right) => left - right)
      .flatMap((place) => this.#rows.first(rowAt(place))?.token ?? []);
  }

  #index(name: IndexName): SortedList<Entry> {
    return this.#indexes.getOrInsertComputed(name, () => {
      const entries = this.#rows.from(() => 0).flatMap(({ place, token }) =>
        new Set<Key>(keysOf[name](token)).values().map((key) => ({ key, place }))
      );
      return SortedList.of(entries.toArray().sort((one, other) => compare(one.key, other.key)));
    });
  }
}

function listTokens(this: TokenTable): MadeToken[] {
  return [...this];
}

/** Returns the size of the parts of a token that have no small bound: its permissions and its makers. */
export function sizeOf({ rights, makers }: MadeToken): number {
  return rights.reduce((sum, { prefix }) => sum + prefix.length + 64, 16 * makers.length);
}

function compare(left: Key, right: Key): number {
  return left === right ? 0 : left < right ? -1 : 1;
}

function entryAt(key: Key, place: number): Probe<Entry> {
  return (entry) => compare(entry.key, key) || entry.place - place;
}

function rowAt(place: number): Probe<Row> {
  return (row) => row.place - place;
}
