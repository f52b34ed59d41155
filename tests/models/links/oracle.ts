/**
 * An oracle that knows nothing of joins and views. It keeps each deed with all that its cluster had met and read.
 * Each text that is written is a **word** of its own, so it can be followed through merges.
 *
 * @module
 */
import { deepStrictEqual as same, equal, ok } from "node:assert/strict";
import { nameText, type Write } from "../../../sharding/shard/conflicts/write.ts";

/** A write of a client, a decision, or a tidy. */
export interface Deed {
  readonly kind:
    | "set"
    | "delete"
    | "add"
    | "max"
    | "min"
    | "derived"
    | "touch"
    | "dismiss"
    | "forget";
  readonly time: number;
  /** The deeds that its cluster had met. */
  readonly knew: bigint;
  readonly made: readonly Write[];
  /** Names of the writes that it has removed. */
  readonly removed: readonly string[];
  /** The value that its client was answered. */
  readonly text?: string;
  readonly expiry?: number;
  /** Words that it has seen, and ended. */
  readonly ended: readonly string[];
  readonly delta?: number;
  /** The rules of its cluster; undefined for those of release 0.6.0. */
  readonly mergeRules?: "local" | "shared";
  /** The expiry of the value that it has read: `Infinity` for none, undefined without a value. */
  readonly expiryBefore?: number;
  /** Set if it depends on what it has read. */
  readonly isChecked?: boolean;
  /** Set if it resolves a conflict, and if there was one. */
  readonly isDecision?: boolean;
  readonly hasLost?: boolean;
}

/** A key in one cluster. */
export interface Sight {
  readonly met: bigint;
  readonly held: readonly string[];
  readonly text: string | undefined;
  /** Texts of the lost writes. */
  readonly listed: readonly string[];
}

/** The things that a history has left out. */
export interface Calm {
  /** Nothing expires, and no delete goes before all have met it. */
  readonly isWhole: boolean;
  /** All clusters have used exact arithmetic from the start. */
  readonly isExact: boolean;
  /** All ranks go by the true time. */
  readonly isFair: boolean;
  /** There are only additions, which do not expire; or only documents, and no decisions. */
  readonly only?: "additions" | "documents";
  /** All values are documents that keep their counter, and there are no decisions. */
  readonly hasFieldAdds?: boolean;
}

/** Returns the words in some texts. */
export function wordsIn(...texts: (string | undefined)[]): string[] {
  return texts.join().match(/w\d+/g) ?? [];
}

const bitOf = (place: number) => 1n << BigInt(place);

/** The deeds of one key. */
export class Oracle {
  readonly #deeds: Deed[] = [];

  /** Adds a deed, and returns its bit. */
  note(deed: Deed): bigint {
    return bitOf(this.#deeds.push(deed) - 1);
  }

  /** Returns the names of all writes among some deeds. */
  writesIn(met: bigint): string[] {
    return this.among(met).flatMap(({ made }) => made.map(nameText));
  }

  /** Gives the writes of an identity above a version to another one, among some deeds. */
  rename(met: bigint, past: { identity: number; after: number; to: number }): void {
    const names = new Map<string, string>();
    for (const deed of this.among(met)) {
      const made = deed.made.map((write) => {
        if (write.identity !== past.identity || write.version <= past.after) return write;
        const renamed = { ...write, identity: past.to };
        names.set(nameText(write), nameText(renamed));
        return renamed;
      });
      Object.assign(deed, { made, removed: deed.removed.map((name) => names.get(name) ?? name) });
    }
  }

  /** Judges a key once the links are at rest. */
  judge(sight: Sight, calm: Calm): void {
    const deeds = this.among(sight.met);
    const removed = new Set(deeds.flatMap(({ removed }) => removed));
    const replaced = new Set(deeds.flatMap((one) => one.kind === "forget" ? [] : one.removed));
    const missing = this.writesIn(sight.met).filter((name) => !removed.has(name));
    same(
      missing.filter((name) => !sight.held.includes(name)),
      [],
      "A write is gone that nobody removed",
    );
    same(sight.held.filter((name) => replaced.has(name)), [], "A write is held that was replaced");
    this.#judgeWords(deeds, sight, calm);
    if (calm.hasFieldAdds && sight.listed.length === 0) {
      const { length } = deeds.filter(({ kind }) => kind === "derived");
      equal(JSON.parse(sight.text ?? "{}").count ?? 0, length, "An increment is lost silently");
    }
    // Operands are tenths, so any further digit is a rounding error.
    ok(!calm.isExact || !/\.\d\d|e-/.test(sight.text ?? ""), `${sight.text} was rounded`);
    const standing = deeds.flatMap((deed) =>
      deed.made.filter((write) => !write.isAmount && !replaced.has(nameText(write)))
        .map((write) => ({ deed, write }))
    ).sort(({ write: left }, { write: right }) =>
      right.rank - left.rank || right.identity - left.identity
    );
    const top = standing.at(0);
    const hasAmounts = deeds.some(({ delta }) => delta !== undefined);
    if (calm.only === "additions") near(sight.text, sumOf(deeds));
    else if (calm.isWhole) this.#judgeNumber(deeds, standing, sight);
    if (
      top === undefined || hasAmounts || standing.some(({ write }) => removed.has(nameText(write)))
    ) {
      return;
    }
    // `accounting.ts` judges an expiry that is merged.
    const mayMove = top.deed.mergeRules === "shared" &&
      standing.some(({ deed }) => deed.expiry !== top.deed.expiry);
    if (top.deed.kind === "delete" || (top.deed.expiry !== undefined && !mayMove)) {
      equal(sight.text, undefined, "A key has a value though its last one is gone");
    } else if (top.write.kind === "value" && (sight.text !== undefined || !mayMove)) {
      equal(sight.text, top.deed.text, "The last write is not shown");
    }
    const isLast = standing.every(({ deed }) =>
      deed.time <= top.deed.time + 1_000 || (deed.kind === "touch" && deed.mergeRules)
    );
    ok(isLast || !calm.isFair, "A write wins over one that came later");
  }

  #judgeWords(deeds: readonly Deed[], { text, listed }: Sight, { only }: Calm): void {
    const ended = new Set(deeds.flatMap(({ ended }) => ended));
    // A value can take the expiry of a concurrent write.
    const mayExpire = (deed: Deed) =>
      deed.expiry !== undefined || (deed.mergeRules === "shared" &&
        deeds.some((one) => one.expiry !== undefined && !this.knows(deed, one)));
    const expired = deeds.flatMap((one) => mayExpire(one) ? wordsIn(one.text) : []);
    const there = new Set([...wordsIn(text, ...listed), ...expired]);
    const gone = wordsIn(...deeds.map(({ text }) => text))
      .filter((word) => !ended.has(word) && !there.has(word));
    same(gone, [], "A word is neither shown nor listed");
    if (only !== "documents") return;
    same(wordsIn(text).filter((word) => ended.has(word)), [], "A word has come back");
  }

  /** A number is the one that was written last, and each addition that neither it nor an equal write had met. */
  #judgeNumber(
    deeds: readonly Deed[],
    all: readonly { readonly deed: Deed; readonly write: Write }[],
    { text }: Sight,
  ): void {
    const knows = (deed: Deed, other: Deed) => deed === other || this.knows(deed, other);
    // A delete that was forgotten is replaced by each write that has met it.
    const standing = all.filter(({ deed }) =>
      deed.kind !== "delete" || !all.some((one) => one.deed !== deed && knows(one.deed, deed))
    );
    const kind = standing.at(0)?.write.kind;
    const isExtreme = kind === "max" || kind === "min";
    const run = isExtreme ? standing : standing.slice(0, 1);
    const isMixed = run.some(({ deed, write }) =>
      write.kind !== kind || run.some((one) => one.deed !== deed && knows(one.deed, deed))
    );
    if (isMixed || run.some(({ deed }) => Number.isNaN(Number(deed.text ?? 0)))) return;
    const additions = deeds.filter(({ delta }) => delta !== undefined);
    const equals = standing.filter(({ deed, write }) =>
      (write.kind === "none" || write.kind === "value") && deed.text === run[0].deed.text
    );
    const open = additions.filter((one) => !equals.some(({ deed }) => knows(deed, one)));
    const rests = run.map(({ deed }) => open.filter((one) => !knows(deed, one)));
    // Additions that only a lost or a replaced delete has met may count or not.
    const deletes = deeds.filter((one) => one.kind === "delete");
    if (rests.flat().some((one) => deletes.some((deed) => knows(deed, one)))) return;
    if (run.length === 0) return near(text, sumOf(additions));
    if (kind === "none" && rests[0].length === 0) {
      return equal(text, undefined, "A deleted number is back");
    }
    const totals = run.map(({ deed }, place) =>
      Number(deed.text ?? 0) + (sumOf(rests[place]) ?? 0)
    );
    near(text, kind === "min" ? Math.min(...totals) : Math.max(...totals));
  }

  /** Returns whether one deed had observed another. */
  knows(deed: Deed, other: Deed): boolean {
    return (deed.knew & bitOf(this.#deeds.indexOf(other))) !== 0n;
  }

  /** Returns the deeds of a set. */
  among(met: bigint): Deed[] {
    return this.#deeds.filter((_, place) => (met & bitOf(place)) !== 0n);
  }
}

function sumOf(deeds: readonly Deed[]): number | undefined {
  const deltas = deeds.flatMap(({ delta }) => delta ?? []);
  return deltas.length === 0 ? undefined : deltas.reduce((sum, delta) => sum + delta);
}

function near(text: string | undefined, sum: number | undefined): void {
  const isNear = sum === undefined ? text === undefined : Math.abs(Number(text) - sum) < 1e-6;
  ok(isNear, `A key counts ${text}, not ${sum}`);
}
