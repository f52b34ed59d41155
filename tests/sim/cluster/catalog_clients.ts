/**
 * Clients of a simulated cluster that use indexes and drops, while an operator declares and removes them.
 *
 * | who          | does                                            | must find                                       |
 * | ------------ | ----------------------------------------------- | ----------------------------------------------- |
 * | writers      | put, delete and let expire, in any shards       |                                                 |
 * | readers      | a query by a drawn plan, and a list, at once    | the same keys in the same order                 |
 * | the operator | makes and drops indexes, and drops partitions   | in the end, all indexes whole and without fault |
 * | the judge    | holds all lists against the writes and drops    | a key is there unless a drop came behind it     |
 * | takers       | give unique names to users, and ask twice       | no name twice under a whole index; one answer   |
 * | the seller   | sells from an array element, under a condition  | never a negative stock                          |
 * | the builder  | builds a unique index again and again           | all its claims, each time that it is whole      |
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import {
  type Command,
  type CommandResult,
  parseCondition,
  parseOrder,
  prefixRange,
} from "../../../server/node/mod.ts";
import { type Declaration, findIndex } from "../../../sharding/shard/model/declarations.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { Catalog } from "../../../storage/mod.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { numbersTo } from "../../support/share.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import {
  ask,
  type ClusterStage,
  drawFreshness,
  identityOf,
  memberOf,
  sleep,
  sleepToBeat,
  write,
} from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

/** A value of these clients. */
interface Row {
  readonly a: number;
  readonly tags: readonly string[];
  readonly name?: string;
  /** Two users may have the same name at different sites, which only a paired index allows. */
  readonly logins?: readonly { readonly site: string; readonly name: string }[];
}

/** A question, in the language of queries and as plain code. */
interface Question {
  readonly where: readonly string[];
  readonly order?: string;
  takes(row: Row): boolean;
}

type RequestName = Parameters<typeof identityOf>[0];

const rowPrefix = "row/";
const userPrefix = "user/";
const memberPrefix = "member/";
const memberCount = 24;
const partitions = ["row/0/", "row/1/", "row/2/"];
const indexFields = ["a", "tags", "tags,a", "id", "tags.0", "tags.1,a", "nocase(tags),a"];
const pairedFields = "logins.site,logins.name";
const stockKey = "stock/shirt";
const firstId = 2n ** 63n;
const longTag = "t".repeat(300);
const operatorId = 2_000;
const takerId = 2_001;
const requestMs = 3_000;
const attemptCountMax = 12;
const listedCountMax = 10_000;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

const questions: readonly Question[] = [
  { where: ["a=1"], takes: ({ a }) => a === 1 },
  { where: [`id>${firstId + 1n}`], takes: ({ a }) => a > 1 },
  { where: ["a>=2"], order: "-a", takes: ({ a }) => a >= 2 },
  { where: ["tags=x"], order: "a", takes: ({ tags }) => tags.includes("x") },
  { where: ["tags>x", "a<3"], takes: ({ a, tags }) => a < 3 && tags.some((tag) => tag > "x") },
  { where: ["tags^=t"], takes: ({ tags }) => tags.includes(longTag) },
  { where: ["tags.0=x"], takes: ({ tags }) => tags[0] === "x" },
  { where: ["tags.1>=x"], order: "a", takes: ({ tags }) => tags.length > 1 },
  { where: ["!tags.1", "a>0"], takes: ({ a, tags }) => a > 0 && tags.length < 2 },
  { where: ["nocase(tags)=X"], order: "a", takes: ({ tags }) => tags.includes("x") },
  { where: ["(a=1 or tags=z)"], takes: ({ a, tags }) => a === 1 || tags.includes("z") },
  {
    where: ["(tags*=tt or a=0 and nocase(tags)=Y)"],
    order: "-a",
    takes: ({ a, tags }) => tags.includes(longTag) || (a === 0 && tags.includes("y")),
  },
];

/** The clients of one run, and what they were told. */
export class CatalogClients {
  /** Answers that came through an index. */
  indexReadCount = 0;
  /** Lists of users under a unique index that was whole. */
  uniqueReadCount = 0;
  #hasMembers = false;
  readonly #stage: ClusterStage;
  readonly #random: Random;
  /** The fields of the unique indexes. */
  readonly #uniqueFields: "name" | "name,tags" | typeof pairedFields;
  /** Versions of the keys that are written once, and never deleted. */
  readonly #lasting = new Map<string, number>();
  readonly #drops: { readonly prefix: string; readonly version: number }[] = [];
  /** Partitions that may have been dropped at a version that nobody knows. */
  readonly #uncertain = new Set<string>();
  /** Each with the versions of its keys. */
  readonly #lists: { readonly at: number; readonly versions: ReadonlyMap<string, number> }[] = [];

  constructor(stage: ClusterStage) {
    this.#stage = stage;
    this.#random = stage.random.fork("catalog");
    const isCompound = stage.random.fork("unique fields").below(3) === 0;
    const isPaired = stage.random.fork("paired fields").below(2) === 0;
    this.#uniqueFields = isCompound ? "name,tags" : isPaired ? pairedFields : "name";
  }

  /** Drops of partitions that were acknowledged. */
  get dropCount(): number {
    return this.#drops.length;
  }

  /** Runs all of them until the stage is over. */
  async run(): Promise<void> {
    const repeat = async (step: (member: SimMember, count: number) => Promise<void>) => {
      for (let count = 0; !this.#stage.isOver; count++) {
        await sleepToBeat(this.#stage);
        const member = memberOf(this.#stage);
        if (member !== undefined) await step(member, count);
      }
    };
    await Promise.all([
      ...[0, 1].map((id) => repeat((member, count) => this.#write(member, `${id}.${count}`))),
      ...[0, 1].map((id) =>
        repeat((member, count) => this.#take(member, { id: takerId + id, count }))
      ),
      repeat((member) =>
        this.#random.below(3) === 0 ? this.#readUsers(member) : this.#read(member)
      ),
      repeat((member, count) => this.#declare(member, count)),
      repeat((member) => this.#rebuild(member)),
      repeat((member) => this.#sell(member)),
    ]);
  }

  /** Judges a cluster that is well again. @throws where anything is not as it should be. */
  async judge(members: readonly SimMember[]): Promise<void> {
    const holders = members.filter(({ node }) => node?.cluster.holdsData === true);
    const isBuilt = (catalog?: Catalog) =>
      catalog?.indexes.every(({ wholeVersion, clash }) => wholeVersion > 0 || clash !== undefined);
    while (isBuilt(await this.#catalog(holders[0])) !== true) await sleep(this.#stage, 100);
    for (const member of holders) {
      // It may meet damage that nobody else has met. Then the node has that repaired.
      const check = () => ask(this.#stage, member, (node) => node.checkIndexes());
      let report = await check();
      for (; report === undefined; report = await check()) await sleep(this.#stage, 500);
      deepEqual(report.faults, [], member.name);
      await this.#read(member);
      await this.#readUsers(member);
    }
    for (const { at, versions } of this.#lists) {
      const dropOver = (key: string, version: number) =>
        this.#drops.find((drop) =>
          key.startsWith(drop.prefix) && version < drop.version && drop.version <= at
        );
      for (const [key, version] of versions) {
        ok(dropOver(key, version) === undefined, `${key} of ${version} was dropped before ${at}`);
      }
      for (const [key, version] of this.#lasting) {
        const mayBeGone = version > at || dropOver(key, version) !== undefined ||
          [...this.#uncertain].some((prefix) => key.startsWith(prefix));
        ok(mayBeGone || versions.get(key) === version, `${key} of ${version} is missing at ${at}`);
      }
    }
  }

  #one<Item>(items: readonly Item[]): Item {
    return items[this.#random.below(items.length)];
  }

  #value(name?: string) {
    const tags = this.#one([[], ["x"], ["x"], ["y"], ["x", "y"], ["z", "x", "y"], [longTag, "x"]]);
    // Members have different names, so they hold no common pair under the older rules either.
    const other = name?.startsWith("n") ? `n${this.#random.below(9)}` : `${name}b`;
    const logins = name === undefined
      ? undefined
      : [{ site: "s", name }, { site: "t", name: other }];
    const row: Row = { a: this.#random.below(4), tags, name, logins };
    const ttlMicros = this.#one([undefined, undefined, undefined, 50_000, 1_500_000]);
    // All these IDs round to one double.
    const bytes = encoder.encode(
      `{"id":${firstId + BigInt(row.a)},${JSON.stringify(row).slice(1)}`,
    );
    return { bytes, contentType: "application/json", ttlMicros };
  }

  /** Runs a command. Returns its result, if it has committed. */
  async #run(member: SimMember, command: Command, name?: RequestName) {
    const request = name && identityOf(name);
    let result: CommandResult | undefined;
    const outcome = await write(
      this.#stage,
      member,
      async (node) =>
        result = await node.database.run(command, { ...member.deadline(requestMs), request }),
    );
    const version = outcome === "done" && result?.outcome === "committed" ? result.version : 0;
    return { outcome, version, result };
  }

  async #write(member: SimMember, name: string): Promise<void> {
    const keyOf = () => `${this.#one(partitions)}k${this.#random.below(6)}`;
    const choice = this.#random.below(10);
    if (choice < 2) {
      const key = `${this.#one(partitions)}w${name}`;
      const value = { ...this.#value(), ttlMicros: undefined };
      const { version } = await this.#run(member, { kind: "put", key, value });
      if (version > 0) this.#lasting.set(key, version);
      return;
    }
    const mutations = [keyOf(), keyOf(), keyOf()].map((key) =>
      this.#random.below(5) === 0
        ? { op: "delete" as const, key }
        : { op: "set" as const, key, value: this.#value() }
    );
    const range = prefixRange(`${this.#one(partitions)}k`);
    await this.#run(
      member,
      choice < 5
        ? { kind: "put", key: keyOf(), value: this.#value() }
        : choice < 9
        ? transaction({ mutations })
        : { kind: "delete_range", range, keyCountMax: 6 },
    );
  }

  async #take(member: SimMember, name: RequestName): Promise<void> {
    const set = () => ({
      op: "set" as const,
      key: `${userPrefix}${this.#random.below(5)}`,
      value: this.#value(`n${this.#random.below(9)}`),
    });
    const { key, value } = set();
    const commands: Command[] = [
      { kind: "put", key, value },
      { kind: "put", key, value },
      { kind: "delete", key },
      transaction({ mutations: [set(), set()] }),
    ];
    const command = this.#one(commands);
    if (this.#random.below(3) > 0) return void await this.#run(member, command);
    // At once, so that one may be a plain command and the other a transaction.
    const [one, other] = (await Promise.all(
      [member, memberOf(this.#stage) ?? member].map((asked) => this.#run(asked, command, name)),
    )).map(({ result }) => result && JSON.stringify(result));
    if (one === undefined || other === undefined || one === other) return;
    this.#stage.notes.wrongs.push(`One request has two answers: ${one} and ${other}`);
  }

  async #declare(member: SimMember, count: number): Promise<void> {
    const { thinkMsMax } = this.#stage.kind;
    const fields = this.#one(indexFields);
    const unique = { prefix: userPrefix, fields: this.#uniqueFields };
    const hasFailed = (await this.#catalog(member))?.indexes.some(({ clash }) => clash);
    // Legacy indexes are upgraded while the faults continue.
    const declaration = this.#one<Declaration>([
      {
        action: "create_index",
        prefix: rowPrefix,
        fields,
        isUnique: false,
        legacyRules: "doubles",
      },
      { action: "create_index", prefix: rowPrefix, fields, isUnique: false, legacyRules: "names" },
      { action: "create_index", prefix: rowPrefix, fields, isUnique: false },
      { action: "create_index", prefix: rowPrefix, fields, isUnique: false },
      { action: "drop_index", prefix: rowPrefix, fields },
      { action: "drop", prefix: this.#one(partitions) },
      { action: "drop", prefix: this.#one([...partitions, userPrefix]) },
      {
        action: "create_index",
        ...unique,
        isUnique: true,
        legacyRules: unique.fields === "name" ? "doubles" : "names",
      },
      { action: hasFailed ? "drop_index" : "create_index", ...unique, isUnique: true },
    ]);
    let isUnknown = false;
    for (let attempt = 0; attempt < attemptCountMax; attempt++) {
      const asked = memberOf(this.#stage) ?? member;
      const { outcome, version } = await this.#run(
        asked,
        { kind: "declare", declaration },
        { id: operatorId, count },
      );
      isUnknown = outcome !== "done" && (isUnknown || outcome === "unknown");
      if (version > 0 && declaration.action === "drop") {
        this.#drops.push({ prefix: declaration.prefix, version });
      }
      if (!isUnknown || this.#stage.isOver) break;
    }
    if (isUnknown && declaration.action === "drop") this.#uncertain.add(declaration.prefix);
    await sleep(this.#stage, this.#random.below(Math.min(thinkMsMax, 400)));
  }

  /** Members stay as they are. So only the build gives them claims, and no later write makes up for a lost one. */
  async #rebuild(member: SimMember): Promise<void> {
    if (!this.#hasMembers) {
      const mutations = numbersTo(memberCount).map((n) => ({
        op: "set" as const,
        key: memberPrefix + n,
        value: { ...this.#value(`m${n}`), ttlMicros: undefined },
      }));
      this.#hasMembers = (await this.#run(member, transaction({ mutations }))).version > 0;
      return;
    }
    const catalog = await this.#catalog(member);
    if (catalog === undefined) return;
    const unique = { prefix: memberPrefix, fields: this.#uniqueFields, isUnique: true };
    const index = findIndex(catalog, unique);
    if (index?.clash !== undefined) this.#stage.notes.wrongs.push(`Members clash: ${index.clash}`);
    if (index?.wholeVersion === 0) return;
    if (index !== undefined && member.node?.cluster.holdsData === true) {
      const report = await ask(this.#stage, member, (node) => node.checkIndexes());
      for (const fault of report?.faults ?? []) {
        this.#stage.notes.wrongs.push(`${member.name} finds ${JSON.stringify(fault)}`);
      }
    }
    const action = index === undefined ? "create_index" : "drop_index";
    await this.#run(member, { kind: "declare", declaration: { action, ...unique } });
  }

  /** A condition that ignored the array position would let the stock fall below zero. */
  async #sell(member: SimMember): Promise<void> {
    const read = await ask(
      this.#stage,
      member,
      (node) => node.database.get(stockKey, member.deadline(requestMs)),
    );
    if (read === undefined) return;
    const stock: number | undefined = read.value &&
      JSON.parse(decoder.decode(read.value.bytes)).sizes[1].stock;
    if (stock !== undefined && stock < 0) this.#stage.notes.wrongs.push(`The stock is ${stock}`);
    if (stock === undefined || (stock === 0 && this.#random.below(3) === 0)) {
      const bytes = encoder.encode('{"sizes":[{"stock":9},{"stock":2}]}');
      const value = { bytes, contentType: "application/json" };
      return void await this.#run(member, { kind: "put", key: stockKey, value });
    }
    const where = [
      this.#one(["sizes.1.stock!=0", "sizes.1.stock>=1", "(sizes.1.stock:1,2 or a*=x)"]),
    ];
    const field = ["sizes", "1", "stock"];
    await this.#run(
      member,
      transaction({
        checks: [{ key: stockKey, where }],
        mutations: [{ op: "field_add", key: stockKey, field, digits: "-1" }],
      }),
    );
  }

  #catalog(member: SimMember): Promise<Catalog | undefined> {
    return ask(this.#stage, member, (node) => node.database.catalog(member.deadline(requestMs)));
  }

  /** Lists a prefix, and returns its rows by key. */
  async #list(member: SimMember, prefix: string) {
    const freshness = drawFreshness(this.#stage, { session: 0 });
    const options = { ...member.deadline(requestMs), freshness, limit: listedCountMax };
    const page = await ask(
      this.#stage,
      member,
      (node) => scanToLimit(node.database, prefixRange(prefix), options),
    );
    return page && {
      at: page.version,
      entries: page.entries.map(({ key, version, bytes }) => (
        { key, version, row: JSON.parse(decoder.decode(bytes)) as Row }
      )),
    };
  }

  async #read(lister: SimMember): Promise<void> {
    const list = await this.#list(lister, rowPrefix);
    if (list === undefined) return;
    const { at, entries } = list;
    this.#lists.push({ at, versions: new Map(entries.map(({ key, version }) => [key, version])) });
    const { where, order, takes } = this.#one(questions);
    const query = { where: where.map(parseCondition), order: order ? parseOrder(order) : [] };
    const prefix = this.#one([rowPrefix, ...partitions.slice(1)]);
    const member = memberOf(this.#stage) ?? lister;
    const limit = this.#one([0, 3, listedCountMax]);
    const found = await ask(
      this.#stage,
      member,
      (node) =>
        node.database.query(prefixRange(prefix), {
          ...{ ...member.deadline(requestMs), query, at, limit },
          ...{ index: this.#one([...indexFields, undefined]), sizeBytesMax: 1e9 },
          examinedCountMax: Infinity,
        }),
    );
    if (found === undefined) return;
    if (found.plans.some(({ index }) => index !== undefined)) this.indexReadCount++;
    const sign = order === undefined ? 0 : order === "a" ? 1 : -1;
    const wanted = entries.filter(({ key, row }) => key.startsWith(prefix) && takes(row))
      .sort((left, right) => sign * (left.row.a - right.row.a));
    const [have, want] = [found.entries, wanted.slice(0, limit)]
      .map((some) => some.map(({ key, version }) => `${key}@${version}`).join(" "));
    if (have === want && (limit > 0 || found.matchedCount === wanted.length)) return;
    this.#stage.notes.wrongs.push(
      `${member.name} finds ${found.matchedCount} for ${where} under ${prefix} at ${at}, by ` +
        `${JSON.stringify(found.plans)}: ${have}; there are ${wanted.length}: ${want}`,
    );
  }

  /** A unique index counts in a list if it was whole before, and is still there afterwards. */
  async #readUsers(member: SimMember): Promise<void> {
    const catalog = await this.#catalog(member);
    const unique = catalog &&
      findIndex(catalog, { prefix: userPrefix, fields: this.#uniqueFields });
    const list = await this.#list(member, userPrefix);
    const isThere = (await this.#catalog(member))?.indexes.some((one) =>
      one.version === unique?.version
    );
    const { wholeVersion = 0 } = unique ?? {};
    if (list === undefined || !isThere || wholeVersion === 0 || wholeVersion > list.at) return;
    this.uniqueReadCount++;
    const names = list.entries.flatMap(({ row: { name, tags, logins = [] } }) =>
      this.#uniqueFields === pairedFields
        ? logins.map((one) => `${one.site} ${one.name}`)
        : this.#uniqueFields === "name"
        ? [name]
        : tags.map((tag) => `${name} ${tag}`)
    );
    if (new Set(names).size === names.length) return;
    this.#stage.notes.wrongs.push(`${member.name} shows a name twice: ${JSON.stringify(list)}`);
  }
}
