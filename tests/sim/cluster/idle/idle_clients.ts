/**
 * The requests of an idle run, and their checks. Nothing is sent unless a fault asks for it, so groups can sleep.
 *
 * Each write stores its own number. Versions order the writes of a key, so a write with an unknown outcome needs no
 * bookkeeping. The checks:
 *
 *  1. A read or a write of a key is at or above each version of it that a client had seen before the request began.
 *  2. A write takes effect at one version, and never if it was refused.
 *  3. A read of several keys that shows one key of a transaction shows the others at least as new.
 *
 * @module
 */
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { ask, type ClusterStage, text, write } from "../cluster_clients.ts";
import { scanToLimit } from "../../checkers/scan_to_limit.ts";
import type { SimMember } from "../sim_member.ts";

const prefix = "idle/";
/** Longer than a leader that is cut off needs to step down. */
const readMs = 1_500;
const writeMs = 700;
const decoder = new TextDecoder();

/** The keys of all idle runs. */
export const idleKeys: readonly string[] = Array.from({ length: 24 }, (_, n) => `${prefix}${n}`);

/** What a read has found under a key. */
export interface Found {
  readonly version: number;
  /** The number of the write. */
  readonly id: number;
}

/** The lowest version that a request may find, by key. */
type Floors = ReadonlyMap<string, number>;

interface Write {
  readonly keys: readonly string[];
  version?: number;
  isRefused?: boolean;
}

/** What clients have been told. */
export class IdleHistory {
  readonly #wrongs: string[];
  readonly #floors = new Map<string, number>();
  readonly #writes: Write[] = [];
  readCount = 0;

  /** @param wrongs Receives each violation. */
  constructor(wrongs: string[]) {
    this.#wrongs = wrongs;
  }

  /** Returns the floors of a request that begins now. */
  floorsOf(keys: readonly string[]): Floors {
    return new Map(keys.map((key) => [key, this.#floors.get(key) ?? 0]));
  }

  /** Returns the number of a write that begins now. */
  begin(keys: readonly string[]): number {
    return this.#writes.push({ keys }) - 1;
  }

  committed({ id, version }: Found, floors: Floors): void {
    for (const [key, floor] of floors) {
      if (version > floor) continue;
      this.#wrongs.push(`Write ${id} of ${key} commits at ${version}, after ${floor}`);
    }
    this.#tookEffect({ id, version });
    for (const key of floors.keys()) this.#raise(key, version);
  }

  refused(id: number): void {
    const write = this.#writes[id];
    write.isRefused = true;
    if (write.version !== undefined) this.#wrongs.push(`Write ${id} was read, and then refused`);
  }

  /** Checks a read of the keys that have floors. @param how Names it in messages. */
  read(found: ReadonlyMap<string, Found>, floors: Floors, how: string): void {
    this.readCount++;
    const versionOf = (key: string) => found.get(key)?.version ?? 0;
    for (const [key, floor] of floors) {
      if (versionOf(key) >= floor) continue;
      this.#wrongs.push(`Stale read: ${how} finds ${key} at ${versionOf(key)}, after ${floor}`);
    }
    for (const [key, { id, version }] of found) {
      const keys = this.#writes[id]?.keys ?? [];
      if (!keys.includes(key)) {
        this.#wrongs.push(`${how} finds a value under ${key} that nobody wrote there`);
        continue;
      }
      this.#tookEffect({ id, version });
      this.#raise(key, version);
      if (keys.some((other) => floors.has(other) && versionOf(other) < version)) {
        this.#wrongs.push(`${how} finds a part of transaction ${id} over ${keys}`);
      }
    }
  }

  #tookEffect({ id, version }: Found): void {
    const write = this.#writes[id];
    if (write.isRefused === true) this.#wrongs.push(`Write ${id} was refused, and then read`);
    write.version ??= version;
    if (write.version === version) return;
    this.#wrongs.push(`Write ${id} takes effect at ${write.version} and at ${version}`);
  }

  #raise(key: string, version: number): void {
    this.#floors.set(key, Math.max(version, this.#floors.get(key) ?? 0));
  }
}

/** Sends single requests. Each method resolves to whether its request has succeeded. */
export class IdleClients {
  readonly history: IdleHistory;
  readonly #stage: ClusterStage;

  constructor(stage: ClusterStage) {
    this.#stage = stage;
    this.history = new IdleHistory(stage.notes.wrongs);
  }

  /** Puts one key, or several in a transaction. */
  async write(member: SimMember, keys: readonly string[]): Promise<boolean> {
    const { history } = this;
    const floors = history.floorsOf(keys);
    const id = history.begin(keys);
    const value = text(String(id));
    const mutations = keys.map((key) => ({ op: "set", key, value } as const));
    const outcome = await write(this.#stage, member, async ({ database }) => {
      const result = await database.run(
        keys.length === 1
          ? { kind: "put", key: keys[0], value }
          : { kind: "transaction", checks: [], mutations, reads: [] },
        member.deadline(writeMs),
      );
      if (result.outcome === "committed") history.committed({ ...result, id }, floors);
      return result;
    });
    if (outcome === "refused") history.refused(id);
    return outcome === "done";
  }

  get(member: SimMember, key: string): Promise<boolean> {
    return this.#read(member, { how: "a get", keys: [key] }, async ({ database }) => {
      const { value } = await database.get(key, member.deadline(readMs));
      return [[key, value]];
    });
  }

  getMany(member: SimMember, keys: readonly string[]): Promise<boolean> {
    return this.#read(member, { how: "a batch get", keys }, async ({ database }) => {
      const { values } = await database.getMany(keys, member.deadline(readMs));
      return keys.map((key, place) => [key, values[place]]);
    });
  }

  list(member: SimMember): Promise<boolean> {
    return this.#read(member, { how: "a list", keys: idleKeys }, async ({ database }) => {
      const options = { ...member.deadline(readMs), limit: 100 };
      const { entries } = await scanToLimit(database, prefixRange(prefix), options);
      return entries.map((entry) => [entry.key, entry]);
    });
  }

  async #read(
    member: SimMember,
    { how, keys }: { readonly how: string; readonly keys: readonly string[] },
    call: (
      node: NonNullable<SimMember["node"]>,
    ) => Promise<[string, { version: number; bytes: Uint8Array } | undefined][]>,
  ): Promise<boolean> {
    const floors = this.history.floorsOf(keys);
    const entries = await ask(this.#stage, member, call);
    if (entries === undefined) return false;
    const found = new Map<string, Found>();
    for (const [key, value] of entries) {
      if (value === undefined) continue;
      found.set(key, { version: value.version, id: Number(decoder.decode(value.bytes)) });
    }
    this.history.read(found, floors, `${how} on ${member.name}`);
    return true;
  }
}
