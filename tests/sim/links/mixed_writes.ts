/**
 * Bursts in which all sites apply writes of every kind to one key, under any policy. `accounting.ts` judges them.
 *
 * Each write is followed by a read of the key's history, for the states before and after it. A key is not judged if
 * that fails, or the outcome of a write is unknown. The sums of counters have their own oracle (`oracle.ts`).
 *
 * @module
 */
import type { Command, Mutation, StoredValue } from "../../../server/node/mod.ts";
import { drawOne, drawSubset } from "../configuration/configuration.ts";
import { type Entry, type State, whyNotAccounted } from "./accounting.ts";
import { textOf, valueOf } from "./clients.ts";
import { readSite } from "./judge.ts";
import { homedPrefix, keptPrefix, mergedPrefix, prefixes } from "./plan.ts";
import { Failure, type Site } from "./site.ts";
import type { Stage } from "./stage.ts";
import { pause } from "./world.ts";

/** What a kind of write has to go by. */
interface Draft {
  readonly key: string;
  /** The version that its client has read; undefined if the key had no value. */
  readonly version: number | undefined;
  /** The first version of the key that this site has read. */
  readonly first: number | undefined;
  /** A word that no other write has. */
  readonly word: string;
  readonly field: string;
  readonly isDocument: boolean;
  readonly ttlMicros: number;
  /** The TTL, for some of the writes that may have one. */
  readonly optionalTtl: number | undefined;
}

interface Kind {
  readonly isDerived?: true;
  readonly isTouch?: true;
  make(draft: Draft): Command;
}

/** Beyond the end of a run and the skew of its clocks. */
const ttlMicrosMin = 10 * 3_600_000_000;
/** The word of writes that have the same result at every site. */
const commonWord = "w0";

const kinds: Readonly<Record<string, Kind>> = {
  "put": { make: (draft) => ({ kind: "put", key: draft.key, value: valueFor(draft) }) },
  "equal put": { make: (draft) => ({ kind: "put", key: draft.key, value: commonValue(draft) }) },
  "conditional put": {
    isDerived: true,
    make: (draft) => ({ kind: "put", ...conditional(draft), value: commonValue(draft) }),
  },
  "checked set": {
    isDerived: true,
    make: (draft) => checked(draft, { op: "set", key: draft.key, value: commonValue(draft) }),
  },
  "overwrite": {
    make: (draft) =>
      transaction({
        op: "overwrite",
        key: draft.key,
        value: valueFor({ ...draft, optionalTtl: undefined }),
      }),
  },
  "update": { isDerived: true, make: (draft) => transaction(update(draft)) },
  "equal update": {
    isDerived: true,
    make: (draft) => transaction(update({ ...draft, field: "common", word: commonWord })),
  },
  "touch": {
    isTouch: true,
    make: ({ key, ttlMicros }) => transaction({ op: "touch", key, ttlMicros }),
  },
  "revert": {
    isDerived: true,
    make: ({ key, first }) => ({ kind: "revert", key, toVersion: first ?? 1 }),
  },
  "delete": { make: ({ key }) => ({ kind: "delete", key }) },
  "conditional delete": {
    isDerived: true,
    make: (draft) => ({ kind: "delete", ...conditional(draft) }),
  },
  "checked delete": {
    isDerived: true,
    make: (draft) => checked(draft, { op: "delete", key: draft.key }),
  },
};

const counterKinds: Readonly<Record<string, Kind>> = {
  "add": {
    make: ({ key, optionalTtl }) =>
      transaction({ op: "add", key, operand: 1, ttlMicros: optionalTtl }),
  },
  "put number": {
    make: ({ key, optionalTtl: ttlMicros }) => (
      { kind: "put", key, value: { ...valueOf("10", "application/json"), ttlMicros } }
    ),
  },
  "touch": kinds.touch,
  "delete": kinds.delete,
};
const allKinds = { ...kinds, ...counterKinds };
const counterMark = "/counter/";

/** See the module. */
export class MixedWrites {
  readonly #stage: Stage;
  /** By key; undefined if it cannot be judged. */
  readonly #entries = new Map<string, Entry[] | undefined>();
  #idCount = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** Makes bursts until the stage is over. */
  async run(isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      if (this.#stage.isBusy) await this.#burst();
      await pause(this.#stage, 1, 100);
    }
  }

  /** Returns the first write that some site of this release does not account for; undefined if there is none. */
  async whyNotAccounted(): Promise<string | undefined> {
    const { sites, count } = this.#stage;
    const current = sites.filter(({ plan }) => !plan.isPrevious);
    for (const { site, values, conflicts } of await Promise.all(current.map(readSite))) {
      for (const [key, entries] of this.#entries) {
        count(entries === undefined ? "keys not accounted" : "keys accounted");
        const balance = {
          shown: stateOf(values.get(key)),
          lost: (conflicts.get(key) ?? []).map(({ lost }) => (
            { id: lost.token, state: stateOf(lost.value) }
          )),
          mergesExpiries: current.length === sites.length,
          isCounter: key.includes(counterMark),
        };
        const why = entries && whyNotAccounted(entries, balance);
        if (why === undefined) continue;
        const lines = [balance, ...entries ?? []].map((one) => JSON.stringify(one));
        return [`${key} in ${site}: ${why}`, ...lines].join("\n");
      }
    }
    return undefined;
  }

  /** A key gets at most ten writes, so that no losing write is dropped. */
  async #burst(): Promise<void> {
    const { random, sites } = this.#stage;
    const prefix = drawOne(random, [
      ...[prefixes[0], prefixes[0], mergedPrefix, mergedPrefix, mergedPrefix],
      ...[keptPrefix, homedPrefix],
    ]);
    const isCounter = random.below(4) === 0;
    const key = `${prefix}mixed${isCounter ? counterMark : "/"}${this.#entries.size}`;
    this.#entries.set(key, []);
    const isDocument = random.below(4) > 0;
    const some = drawSubset(random, Object.keys(isCounter ? counterKinds : kinds), { countMin: 1 });
    const names = Array.from({ length: 1 + random.below(3) }, () => drawOne(random, some));
    if (random.below(2) === 0) names.push("touch");
    const write = async (site: Site, choice: readonly string[], count: number) => {
      let first: number | undefined;
      for (; count > 0; count--) {
        const name = drawOne(random, choice);
        const version = await this.#write(site, { key, name, isDocument, first });
        first ??= version;
        await pause(this.#stage, 0, 30);
      }
    };
    if (random.below(6) > 0) await write(drawOne(random, sites), [isCounter ? "add" : "put"], 1);
    await pause(this.#stage, 0, 300);
    await Promise.all(sites.map((site) => write(site, names, 1 + random.below(3))));
  }

  /** Returns the version that its client has read before. */
  async #write(
    site: Site,
    { name, ...given }: Pick<Draft, "key" | "isDocument" | "first"> & { readonly name: string },
  ): Promise<number | undefined> {
    const { random, scheduler, count } = this.#stage;
    const { key } = given;
    const seen = await site.ask(({ database }, options) => database.get(key, options));
    if (seen instanceof Failure) return undefined;
    const version = seen.value?.version;
    const id = `${site.name}-mixed-${++this.#idCount}`;
    const ttlMicros = ttlMicrosMin + random.below(1_000) * 10_000_000;
    const { make, isDerived = false, isTouch = false } = allKinds[name];
    const command = make({
      ...{ ...given, first: given.first ?? version, version, ttlMicros },
      word: `w${this.#idCount}`,
      field: `f${random.below(3)}`,
      optionalTtl: random.below(3) > 0 ? ttlMicros : undefined,
    });
    const startMs = scheduler.nowMs;
    const result = await site.ask(({ database }, options) =>
      database.run(command, { ...options, writer: id })
    );
    const endMs = scheduler.nowMs;
    if (result instanceof Failure && result.isOpen) this.#entries.set(key, undefined);
    if (result instanceof Failure || result.outcome !== "committed") return version;
    const history = await site.ask(({ database }, options) =>
      database.history(key, { ...options, limit: 100 })
    );
    if (history instanceof Failure || history.oldestVersion >= result.version) {
      this.#entries.set(key, undefined);
      return version;
    }
    const [after, before] = history.versions.filter((one) => one.version <= result.version);
    // A delete or a touch that finds no value writes nothing.
    if (after?.version !== result.version) return version;
    count(`mixed write: ${name}`);
    this.#entries.get(key)?.push({
      ...{ id, site: site.name, kind: name, isDerived, isTouch, startMs, endMs },
      isPrevious: site.plan.isPrevious === true,
      before: stateOf(before?.value),
      after: stateOf(after.value),
      parent: before?.token,
    });
    return version;
  }
}

function stateOf(value: StoredValue | undefined): State | undefined {
  return value && { text: textOf(value) ?? "", expiry: value.expiresAt ?? Infinity };
}

function valueFor({ isDocument, field, word, optionalTtl: ttlMicros }: Draft) {
  const value = isDocument
    ? valueOf(JSON.stringify({ [field]: word }), "application/json")
    : valueOf(`${word};`);
  return { ...value, ttlMicros };
}

function commonValue(draft: Draft): ReturnType<typeof valueFor> {
  return valueFor({ ...draft, field: "common", word: commonWord, optionalTtl: undefined });
}

function update(draft: Draft): Mutation {
  const { key } = draft;
  const value = valueFor({ ...draft, optionalTtl: undefined });
  return draft.isDocument
    ? { op: "merge_upsert", key, patch: value.bytes }
    : { op: "append", key, value };
}

function conditional({ key, version }: Draft) {
  const condition = version === undefined
    ? { kind: "absent" } as const
    : { kind: "version", versions: [version] } as const;
  return { key, condition };
}

function transaction(mutation: Mutation): Extract<Command, { kind: "transaction" }> {
  return { kind: "transaction", checks: [], mutations: [mutation], reads: [] };
}

function checked({ key, version }: Draft, mutation: Mutation): Command {
  return { ...transaction(mutation), checks: [{ key, version: version ?? null }] };
}
