/**
 * Random rights and requests on three data nodes and a router, beside a plain model. Of each shard one data node
 * leads, and the others follow or, once it is placed, do not have it.
 *
 * Each key and each value has a mark that comes nowhere else. No answer may have the mark of a key that its token may
 * not read, unless the request has it, or that of such a key's value.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { rangesAnswer, watchFrame } from "../../../../server/api/kv_connect/codec.ts";
import { ValueEncoding } from "../../../../server/formats/kv_messages.ts";
import { decodeCursor } from "../../../../server/formats/cursor_token.ts";
import { rightLevels } from "../../../../server/node/mod.ts";
import {
  escapedBytes,
  latin1Bytes,
  latin1Decode,
  SeededRandom,
} from "../../../../storage/env/mod.ts";
import { join, placedCluster, unplacedCluster } from "../../../sharding/router/placed_cluster.ts";
import { createIndexes } from "../../../support/sharding/indexed_cluster.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import {
  behindAll,
  type Bounds,
  type Change,
  isIn,
  PlainKeys,
  PlainToken,
  under,
  type Value,
} from "./plain_model.ts";
import { type Answered, type Asked, eventsIn, hasTold, ServedCluster } from "./served_cluster.ts";

const layouts = [
  () => unplacedCluster({ shardCount: 4, memtableSizeBytesMax: 16_384 }),
  () => placedCluster(),
  () => unplacedCluster({ shardCount: 1 }),
];
const kvPrefix = "db/d/";
const kvFolders = ["a", "b"].map((name) => kvPrefix + textKey(name));
/** The keys of `b0` follow those of `b/` without a gap. */
const folders = ["a/", "a/a/", "a/b/", "a/c/", "ab/", "b/", "b/a/", "b0", "c/", ...kvFolders];
const prefixes = [...folders, "a", "b", kvPrefix];
const keys = numbersTo(4 * folders.length).map((number) => {
  const folder = folders[number % folders.length];
  return folder + (folder.startsWith(kvPrefix) ? textKey(`k${number}x`) : `k${number}x`);
});
const root = new PlainToken("root", { "": "admin" });

// Guarantee: SEC-1
Deno.test(
  "random rights and requests are answered as a plain model says, and nothing outside shows",
  withShare({ few: 1, sweep: 1 }, async (share) => {
    for (const seed of share.of(numbersTo(45))) {
      const cluster = await layouts[seed % layouts.length]();
      await join(cluster, "r", "router");
      await using served = new ServedCluster(cluster);
      const run = new Run(served, new SeededRandom(seed));
      await run.prepare();
      for (let count = 0; count < (isLongRun ? 300 : 50); count++) await run.step();
    }
  }),
);

type Parameters = Readonly<Record<string, string | number | boolean | undefined>>;

/** The lack of a right: the keys for which it may be told, or none for a range. */
interface Lack {
  readonly needs: "read" | "write";
  readonly key?: string;
}

/** A list as it was drawn. */
interface List {
  readonly range: Bounds;
  readonly parameters: Parameters;
  readonly at: string;
  matches(entry: Change): boolean;
}

class Run {
  readonly #served: ServedCluster;
  readonly #random: SeededRandom;
  readonly #keys = new PlainKeys();
  readonly #tokens = [root];
  /** The key of each mark. */
  readonly #marked = new Map(keys.map((key, place) => [`k${place + 1}x`, key]));
  #token = root;
  #last = "";

  constructor(served: ServedCluster, random: SeededRandom) {
    this.#served = served;
    this.#random = random;
  }

  async prepare(): Promise<void> {
    const { cluster } = this.#served;
    await createIndexes(cluster, "", "g");
    await createIndexes(cluster, "a/", "n");
    const path = "/v1/admin/partitions?prefix=a/";
    await this.#send({ method: "PUT", path, body: { by: "segment" } });
    await this.#transact(keys, []);
    for (const number of numbersTo(5)) {
      const rights = numbersTo(number).map(() => {
        const prefix = this.#isOneOf(6) ? this.#pick(["", ...keys]) : this.#pick(prefixes);
        return [prefix, this.#pick(rightLevels)] as const;
      });
      const token = new PlainToken(`t${number}`, Object.fromEntries(rights));
      await this.#served.grant(token.name, token.rights);
      this.#tokens.push(token);
    }
  }

  async step(): Promise<void> {
    this.#token = this.#pick(this.#tokens);
    const steps = [
      ...[this.#get, this.#put, this.#delete, this.#history, this.#revert, this.#queue],
      ...[this.#transaction, this.#batch, this.#deleteRange, this.#drop, this.#conflicts],
      ...[this.#pages, this.#pages, this.#pages, this.#stream, this.#count, this.#folders],
      ...[this.#explain, this.#watch, this.#watch, this.#readKv, this.#writeKv, this.#watchKv],
    ];
    try {
      await this.#pick(steps).call(this);
    } catch (cause) {
      throw new Error(`${JSON.stringify(this.#token)}\n${this.#last}`, { cause });
    }
  }

  async #get(): Promise<void> {
    const [key, at] = [this.#key(), this.#moment()];
    const path = pathOf(`/v1/kv/${escapedBytes(key)}`, { at });
    const answer = await this.#send({ path }, this.#lacks([key], []));
    if (answer === undefined) return;
    const value = this.#keys.get(key, at)?.value;
    deepEqual(answer.status === 404 ? undefined : answer.body, value);
  }

  async #put(): Promise<void> {
    const key = this.#key();
    const [body, isNew] = [this.#value(key), this.#isOneOf(3)];
    const headers = isNew ? { "if-none-match": "*" } : undefined;
    const path = `/v1/kv/${escapedBytes(key)}`;
    const answer = await this.#send({ method: "PUT", path, body, headers }, this.#lacks([], [key]));
    if (answer === undefined) return;
    equal(answer.status, isNew && this.#keys.get(key) !== undefined ? 412 : 200);
    if (answer.status === 200) this.#keys.write(answer.body.versionstamp, key, body);
  }

  async #delete(): Promise<void> {
    const key = this.#key();
    const path = `/v1/kv/${escapedBytes(key)}`;
    const answer = await this.#send({ method: "DELETE", path }, this.#lacks([], [key]));
    if (answer === undefined) return;
    equal(answer.body.deleted, this.#keys.get(key) !== undefined);
    this.#keys.write(answer.body.versionstamp, key);
  }

  async #history(): Promise<void> {
    const key = this.#key();
    const path = `/v1/history/${escapedBytes(key)}`;
    const answer = await this.#send({ path }, this.#lacks([key], []));
    if (answer === undefined) return;
    deepEqual(
      answer.body.versions.flatMap(({ value }: Change) => value ?? []).reverse(),
      this.#keys.changes.flatMap((one) => one.key === key && one.value || []),
    );
  }

  async #revert(): Promise<void> {
    const [key, revertTo] = [this.#key(), this.#pick(this.#keys.changes).versionstamp];
    const asked = { method: "POST", path: `/v1/history/${escapedBytes(key)}`, body: { revertTo } };
    const answer = await this.#send(asked, this.#lacks([], [key]));
    if (answer === undefined) return;
    const value = this.#keys.get(key, revertTo)?.value;
    equal(answer.status, value === undefined ? 404 : 200);
    if (value !== undefined) this.#keys.write(answer.body.versionstamp, key, value);
  }

  /** The model has no items, so a put is sent only to be refused. */
  async #queue(): Promise<void> {
    const name = `${this.#pick(["a", "a/b", "b", "c"])}/q`;
    const lacks = this.#lacks([], [`${name}/`]);
    const path = `/v1/queue/${name}${lacks.length > 0 && this.#isOneOf(2) ? "" : "/take"}`;
    equal((await this.#send({ method: "POST", path }, lacks))?.status ?? 204, 204);
  }

  #transaction(): Promise<void> {
    return this.#transact(this.#someKeys(), this.#someKeys());
  }

  /** Sets some keys. The first of the others is checked, and the rest is read. */
  async #transact(writes: readonly string[], others: readonly string[]): Promise<void> {
    const mutations = writes.map((key) => ({ op: "set", key, value: this.#value(key) }));
    const isWrong = others.length > 0 && this.#isOneOf(4);
    const checks = others.slice(0, 1).map((key) => ({
      key,
      versionstamp: isWrong ? "0".repeat(15) + "10000" : this.#keys.get(key)?.versionstamp ?? null,
    }));
    const reads = others.slice(1);
    const asked = { method: "POST", path: "/v1/txn", body: { checks, mutations, reads } };
    const answer = await this.#send(asked, this.#lacks(others, writes));
    if (answer === undefined) return;
    equal(answer.status, isWrong ? 409 : 200);
    if (isWrong) return;
    deepEqual(
      answer.body.reads.map((entry: Change | null) => entry?.value),
      reads.map((key) => this.#keys.get(key)?.value),
    );
    for (const { key, value } of mutations) this.#keys.write(answer.body.versionstamp, key, value);
  }

  async #batch(): Promise<void> {
    const operations = this.#someKeys().map((key) => {
      const op = this.#pick(["get", "set", "delete"]);
      return { op, key, value: op === "set" ? this.#value(key) : undefined };
    });
    const answer = await this.#send({ method: "POST", path: "/v1/batch", body: { operations } });
    for (const [place, { op, key, value }] of operations.entries()) {
      const result = answer?.body.results[place];
      const needs = op === "get" ? "read" : "write";
      const before = this.#keys.get(key)?.value;
      if (!this.#token.may(needs, key)) {
        deepEqual([result.status, result.key, result.needs], [403, key, needs]);
      } else if (op === "get") {
        deepEqual([result.status, result.value], [before === undefined ? 404 : 200, before]);
      } else {
        equal(result.status, 200);
        this.#keys.write(result.versionstamp, key, value);
      }
    }
    this.#keys.changes.sort((left, right) => left.versionstamp.localeCompare(right.versionstamp));
  }

  async #deleteRange(): Promise<void> {
    const { range, parameters } = this.#range();
    const limit = this.#isOneOf(4) ? undefined : 2;
    const bounds = Object.entries({ ...parameters, start: range.start }).filter(([, key]) => key);
    const selector = bounds.length === 0 ? { all: "true" } : Object.fromEntries(bounds);
    const path = pathOf("/v1/kv", { ...selector, limit });
    const lacks = this.#token.share("write", range) === "all" ? [] : [{ needs: "write" } as const];
    const answer = await this.#send({ method: "DELETE", path }, lacks);
    if (answer === undefined) return;
    const gone = this.#keys.list(range).slice(0, limit);
    equal(answer.body.deleted, gone.length);
    for (const { key } of gone) this.#keys.write(answer.body.versionstamp, key);
  }

  /** Drops a partition, and writes some keys again. */
  async #drop(): Promise<void> {
    const token = this.#token;
    this.#token = root;
    const drop = this.#pick(["a", "b", "c"]);
    const path = "/v1/admin/partitions?prefix=a/";
    const answer = await this.#send({ method: "POST", path, body: { drop } });
    const { prefix: key, versionstamp } = answer?.body;
    this.#keys.changes.push({ kind: "drop", key, versionstamp });
    await this.#transact(keys.filter(() => this.#isOneOf(3)), []);
    this.#token = token;
  }

  /** There are no links here. `cut_test.ts` has conflicts. */
  async #conflicts(): Promise<void> {
    const prefix = this.#pick(["", ...prefixes]);
    const answer = await this.#cut({ path: pathOf("/v1/conflicts", { prefix }) }, under(prefix));
    if (answer !== undefined) deepEqual(answer.body, { conflicts: [], cursor: null });
  }

  /** Reads a list to its end. Now and then another token goes on with the cursor. */
  async #pages(): Promise<void> {
    const list = this.#list();
    const limit = 1 + this.#random.below(7);
    const order = this.#pick([undefined, undefined, "n", "-g"] as const);
    const reverse = order === undefined && this.#isOneOf(2);
    const isKeysOnly = this.#isOneOf(4);
    const rank = ({ value }: Change) =>
      order === "n" ? value?.n ?? 0 : order ? -(value?.g ?? 0) : 0;
    let rest = this.#keys.list(list.range, list.at).filter(list.matches)
      .sort((left, right) => rank(left) - rank(right));
    if (reverse) rest.reverse();
    const parameters = { ...list.parameters, limit, order, reverse, keys_only: isKeysOnly };
    let answer = await this.#cut({ path: pathOf("/v1/kv", parameters) }, list.range);
    while (answer !== undefined) {
      const own = this.#readable(rest);
      const page = own.slice(0, limit);
      const { entries, cursor } = answer.body;
      deepEqual(entries, page.map((entry) => entryOf(entry, isKeysOnly)));
      equal(cursor !== null, own.length > limit);
      if (cursor === null) return;
      const last = page[limit - 1];
      rest = rest.slice(rest.indexOf(last) + 1);
      if (this.#isOneOf(4)) this.#token = this.#pick(this.#tokens);
      const ahead = { ...list.range, ...reverse ? { end: last.key } : { start: `${last.key}\0` } };
      const isOpen = order === undefined
        ? this.#token.share("read", ahead) !== "none"
        : this.#token.may("read", last.key);
      const asked = { path: `/v1/kv?cursor=${cursor}` };
      answer =
        await (isOpen ? this.#cut(asked, list.range) : this.#send(asked, [{ needs: "read" }]));
    }
  }

  async #stream(): Promise<void> {
    const list = this.#list();
    const reverse = this.#isOneOf(2);
    const path = pathOf("/v1/kv", { ...list.parameters, reverse });
    const headers = { accept: "application/x-ndjson" };
    const answer = await this.#cut({ path, headers }, list.range);
    if (answer === undefined) return;
    const lines = answer.text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
    deepEqual(reverse ? lines.reverse() : lines, this.#found(list).map((one) => entryOf(one)));
  }

  async #count(): Promise<void> {
    const list = this.#list();
    const shape = this.#isOneOf(2) ? { count_only: true } : { group: "g" };
    const path = pathOf("/v1/kv", { ...list.parameters, ...shape });
    const answer = await this.#cut({ path }, list.range);
    if (answer === undefined) return;
    const found = this.#found(list);
    if (shape.count_only) return equal(answer.body.count, found.length);
    const groups = [0, 1, 2]
      .map((value) => ({ value, count: found.filter((one) => one.value?.g === value).length }));
    deepEqual(answer.body.groups, groups.filter(({ count }) => count > 0));
  }

  async #explain(): Promise<void> {
    const list = this.#list();
    const path = pathOf("/v1/kv", { ...list.parameters, explain: true, count_only: true });
    const answer = await this.#cut({ path }, list.range);
    if (answer === undefined) return;
    const { matched, examined, estimated, rivals, partitions } = answer.body;
    equal(matched, this.#found(list).length);
    const [then, now] = [list.at, behindAll]
      .map((at) => this.#readable(this.#keys.list(under(""), at)).length);
    ok(examined <= then, `it has examined ${examined} of ${then}`);
    for (const plan of [{ estimated }, ...rivals]) ok(plan.estimated <= now);
    if (this.#token.share("read", under("a/")) !== "all") equal(partitions, null);
  }

  async #folders(): Promise<void> {
    const prefix = this.#pick(["", "", "a", "a/", "b"]);
    const limit = 1 + this.#random.below(6);
    const path = pathOf("/v1/kv", { prefix, delimiter: "/", limit });
    const answer = await this.#cut({ path }, under(prefix));
    if (answer === undefined) return;
    const nameOf = (key: string) => key.slice(0, key.indexOf("/", prefix.length) + 1) || key;
    const own = this.#readable(this.#keys.list(under(prefix))).map(({ key }) => key);
    const names = [...new Set(own.map(nameOf))];
    const { folders, entries, next } = answer.body;
    const shown = [...folders, ...entries].map(({ prefix, key }) => prefix ?? key);
    deepEqual(shown.sort(), names.slice(0, limit));
    const first = own.find((key) => nameOf(key) === names[limit]);
    equal(next, first === undefined ? null : escapedBytes(first));
  }

  /** Watches from the past, from now on, or with the state, while keys change inside and outside. */
  async #watch(): Promise<void> {
    const key = this.#isOneOf(6) ? this.#key() : undefined;
    const { range, parameters } = key === undefined
      ? this.#range()
      : { range: { start: key, end: `${key}\0` }, parameters: { key } };
    const from = this.#moment();
    const initial = from === undefined && this.#isOneOf(2);
    const after = from ?? this.#keys.newest;
    const asked = {
      path: pathOf("/v1/watch", { ...parameters, from, initial, prev: true, progress: "100ms" }),
      meanwhile: () => this.#drop(),
      isEnough: (text: string) => hasTold(text, this.#keys.newest),
    };
    const lacks = key === undefined ? undefined : this.#lacks([key], []);
    const answer = await (lacks ? this.#send(asked, lacks) : this.#cut(asked, range));
    if (answer === undefined) return;
    const isHeard = ({ kind, key }: Change) => {
      const { start, end } = kind === "drop" ? under(key) : { start: key, end: `${key}\0` };
      const both = { start: [start, range.start].sort()[1], end: [end, range.end].sort()[0] };
      return this.#token.share("read", both) !== "none";
    };
    const { changes } = this.#keys;
    const before = ({ key, kind, versionstamp }: Change) => {
      const at = changes.findLast((one) => one.versionstamp < versionstamp)?.versionstamp ?? "";
      return kind === "drop" ? undefined : this.#keys.get(key, at)?.value;
    };
    const state = initial ? this.#readable(this.#keys.list(range, after)) : [];
    const heard = changes.filter((one) => one.versionstamp > after && isHeard(one));
    const lineOf = ({ versionstamp, kind, key, value }: Change, previous?: Value) =>
      JSON.stringify([versionstamp, kind, key, value, previous]);
    deepEqual(
      eventsIn(answer.text)
        .map((event) => lineOf({ key: event.prefix, ...event }, event.prev?.value)).sort(),
      [...state.map((one) => lineOf(one)), ...heard.map((one) => lineOf(one, before(one)))].sort(),
    );
  }

  async #readKv(): Promise<void> {
    const [key, folder] = [this.#kvKey(), this.#pick([kvPrefix, ...kvFolders])];
    const ranges = [
      { start: key, end: `${key}\0` },
      { start: `${folder}\x01`, end: `${folder}\x28` },
    ].filter(() => !this.#isOneOf(3));
    const body = message(
      ...ranges.map(({ start, end }) =>
        [1, message([1, kvOwn(start)], [2, kvOwn(end)], [3, 100])] as const
      ),
    );
    const isOpen = ranges.every((range) => this.#token.share("read", range) === "all");
    const text = await this.#callKv(isOpen, { path: "snapshot_read", body });
    if (text === undefined) return;
    const found = ranges.map((range) => this.#keys.list(range).map(kvEntryOf));
    deepEqual(latin1Bytes(text), rangesAnswer(found));
  }

  /** Deletes a key if another one is as it is. */
  async #writeKv(): Promise<void> {
    const [key, checked] = [this.#kvKey(), this.#kvKey()];
    const versionstamp = Uint8Array.fromHex(this.#keys.get(checked)?.versionstamp ?? "");
    const check = message([1, kvOwn(checked)], [2, versionstamp]);
    const body = message([1, check], [2, message([1, kvOwn(key)], [3, 2])]);
    const isOpen = this.#lacks([checked], [key]).length === 0;
    const text = await this.#callKv(isOpen, { path: "atomic_write", body });
    if (text === undefined) return;
    const hex = latin1Bytes(text).toHex();
    equal(hex.slice(0, 8), "0801120a");
    this.#keys.write(hex.slice(8), key);
  }

  async #watchKv(): Promise<void> {
    const watched = [this.#kvKey(), this.#kvKey()];
    const body = message(...watched.map((key) => [1, message([1, kvOwn(key)])] as const));
    const isOpen = this.#lacks(watched, []).length === 0;
    const text = await this.#callKv(isOpen, { path: "watch", body, isEnough: () => true });
    if (text === undefined) return;
    const found = watched.map((key) => this.#keys.get(key)).map((one) => one && kvEntryOf(one));
    deepEqual(latin1Bytes(text), watchFrame(found));
  }

  async #callKv(isOpen: boolean, asked: Asked): Promise<string | undefined> {
    const path = `/db/d/v2/${asked.path}`;
    const { status, text } = await this.#ask({ ...asked, method: "POST", path });
    equal(status, isOpen ? 200 : 403);
    return isOpen ? text : undefined;
  }

  /** Sends a read of a range. Returns its answer unless that is rightly a refusal. */
  async #cut(asked: Asked, range: Bounds): Promise<Answered | undefined> {
    const share = this.#token.share("read", range);
    const answer = await this.#send(asked, share === "none" ? [{ needs: "read" }] : []);
    if (answer !== undefined) deepEqual([answer.status, answer.isCut], [200, share === "some"]);
    return answer;
  }

  /** Returns the answer unless that is rightly a refusal for one of the lacks. */
  async #send(asked: Asked, lacks: readonly Lack[] = []): Promise<Answered | undefined> {
    const answer = await this.#ask(asked);
    const { status, body } = answer;
    if (lacks.length === 0) {
      ok([200, 204, 404, 409, 412].includes(status));
      return answer;
    }
    deepEqual([status, body.code], [403, "forbidden"]);
    ok(lacks.some(({ needs, key = body.key }) => body.needs === needs && body.key === key));
    return undefined;
  }

  /** Asks any node, and looks for marks. */
  async #ask(asked: Asked): Promise<Answered> {
    const token = this.#token;
    const node = this.#pick(["a", "b", "c", "r"]);
    const answer = await this.#served.send(token.name, { ...asked, node });
    const { path, body = "" } = asked;
    const sent = body instanceof Uint8Array
      ? latin1Decode(body, 0, body.length)
      : JSON.stringify(body);
    this.#last = `${node}: ${
      asked.method ?? "GET"
    } ${path} ${sent}\n${answer.status} ${answer.text}`;
    const given = /cursor=(.*)/.exec(path)?.[1];
    const known = path + sent + JSON.stringify(given && decodeCursor(given).range);
    const isList = path.startsWith("/v1/kv?") && typeof answer.body?.cursor === "string";
    const cursor = isList ? decodeCursor(answer.body.cursor) : undefined;
    const shown = JSON.stringify([answer.text, [...answer.headers], cursor]);
    for (const [mark] of shown.matchAll(/k\d+x|v\d+-x/g)) {
      const key = this.#marked.get(mark);
      const isOwn = key === undefined || token.may("read", key) || known.includes(mark);
      // The text of a cursor may look like a mark.
      ok(isOwn || (isList && answer.body.cursor.includes(mark)), `${mark} shows`);
    }
    return answer;
  }

  #lacks(reads: readonly string[], writes: readonly string[]): Lack[] {
    return [
      ...reads.map((key) => ({ needs: "read", key } as const)),
      ...writes.map((key) => ({ needs: "write", key } as const)),
    ].filter(({ needs, key }) => !this.#token.may(needs, key));
  }

  #readable(entries: readonly Change[]): Change[] {
    return entries.filter(({ key }) => this.#token.may("read", key));
  }

  #found({ range, at, matches }: List): Change[] {
    return this.#readable(this.#keys.list(range, at).filter(matches));
  }

  #list(): List {
    const { range, parameters } = this.#range();
    const at = this.#moment();
    const [where, matches] = this.#pick<[string | undefined, List["matches"]]>([
      [undefined, () => true],
      [undefined, () => true],
      ["g=1", ({ value }) => value?.g === 1],
      ["g>=1", ({ value }) => value?.g !== 0],
      ["n<5", ({ value }) => (value?.n ?? 0) < 5],
      ["/2=b", ({ key }) => key.split("/")[1] === "b"],
    ]);
    const own = range.start.startsWith("a/") && range.end <= "a0" ? ["n"] : [];
    const index = this.#pick([undefined, undefined, "none", "g", ...own]);
    return { range, parameters: { ...parameters, at, where, index }, at: at ?? behindAll, matches };
  }

  #range(): Pick<List, "range" | "parameters"> {
    if (this.#isOneOf(3)) return { range: under(""), parameters: {} };
    const [start, end] = [0, 1].map(() => this.#pick(this.#isOneOf(2) ? keys : prefixes)).sort();
    if (start < end && this.#isOneOf(2)) {
      return { range: { start, end }, parameters: { start, end } };
    }
    const prefix = this.#pick(prefixes);
    return { range: under(prefix), parameters: { prefix } };
  }

  /** Returns a versionstamp of the past now and then. */
  #moment(): string | undefined {
    return this.#isOneOf(3) ? this.#pick(this.#keys.changes).versionstamp : undefined;
  }

  /** Returns a key: mostly one that the token may read. */
  #key(all: readonly string[] = keys): string {
    const own = all.filter((key) => this.#token.may("read", key));
    return this.#pick(own.length === 0 || this.#isOneOf(4) ? all : own);
  }

  #kvKey(): string {
    return this.#key(keys.filter((key) => isIn(under(kvPrefix), key)));
  }

  #someKeys(): string[] {
    return [...new Set(numbersTo(1 + this.#random.below(3)).map(() => this.#key()))];
  }

  #value(key: string): Value {
    const mark = `v${this.#marked.size}-x`;
    this.#marked.set(mark, key);
    return { n: this.#random.below(10), g: this.#random.below(3), mark };
  }

  #isOneOf(count: number): boolean {
    return this.#random.below(count) === 0;
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)];
  }
}

function pathOf(path: string, parameters: Parameters): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return `${path}?${given.map(([name, value]) => `${name}=${escapedBytes(`${value}`)}`).join("&")}`;
}

function entryOf({ key, value, versionstamp }: Change, isKeysOnly = false): object {
  const content = isKeysOnly ? {} : { value };
  return { key, ...content, contentType: "application/json", versionstamp, expiresAt: null };
}

function kvOwn(key: string): string {
  return key.slice(kvPrefix.length);
}

function kvEntryOf({ key, value, versionstamp }: Change) {
  const version = parseInt(versionstamp.slice(0, 16), 16);
  const bytes = latin1Bytes(JSON.stringify(value));
  return { key: kvOwn(key), value: bytes, encoding: ValueEncoding.bytes, version };
}
