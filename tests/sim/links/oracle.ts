/**
 * Tells from what clients saw what a linked cluster must hold. It knows nothing of records, ranks or knowledge.
 *
 * Each value is written once, and each write names the value that it has replaced. So a value must be shown or listed
 * as lost, unless a write has seen it. Each addition is a power of three, so a sum tells which of them count, and
 * how often.
 *
 * A write is **sure** if it was acknowledged or seen, and no restore has undone that. Others may have happened.
 *
 * Faults relax these checks:
 * - While a link is added or removed, or resumes after a restore or rollback, any write may win and
 *   transactions may arrive in parts. They may also after a truncated log, a long outage or a start
 *   that missed a peer.
 * - While a link is missing, clients use no counters, merges or home policy. Then, and when a
 *   one-way link resynchronizes, a delete may be unlisted and a write that it has not observed may
 *   survive.
 * - A restore or rollback may lose unreplicated writes, and counter resets, fields and homes may
 *   conflict.
 * - Clusters differ in a key whose expiry lies between their clocks.
 * - One-way links skip `check`.
 *
 * Known gap: clients make no additions on a rolled-back cluster until its links resume. If they
 * did, its lost additions would only be listed, and a reset that had observed them would subtract
 * them.
 *
 * @module
 */

/** Something that a client has done in a cluster. Times are true ones. */
export interface Deed {
  readonly site: string;
  readonly key: string;
  readonly startMs: number;
  /** `Infinity` without an answer. */
  readonly endMs: number;
  /** In its cluster; undefined without an answer. */
  readonly version: number | undefined;
}

/** A write that was not refused. */
export interface Written extends Deed {
  readonly id: string;
  /** A `reset` sets a sum to 0, or deletes it. A `field` sets that of its cluster in an object. */
  readonly op: "set" | "delete" | "add" | "reset" | "max" | "field" | "field add";
  /** The value that it has replaced; null for none, undefined if that is not known. */
  readonly saw?: string | null;
  readonly operand?: number;
  /** Set if only one cluster at a time takes writes of its key. */
  readonly hasHome?: boolean;
  /** The first and the last version at which it may expire. */
  readonly expiry?: readonly [number, number];
  /** Set if all links were there, and if the clusters had compared their clocks. */
  readonly isLinked: boolean;
  readonly isSpoken: boolean;
}

/** A read. */
export interface Sight extends Deed {
  readonly id: string | null;
}

/** A restore, or folders that were set back: the cluster may have lost what it did in between. */
export interface Undoing {
  readonly site: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly isRestore: boolean;
}

/** All that clients know. */
export interface History {
  readonly writes: Written[];
  readonly sights: Sight[];
  readonly undoings: Undoing[];
  /** Set if a delete may be forgotten before its conflicts are known. */
  hasForgotten: boolean;
}

/** A key in a cluster, at last. */
export interface Held {
  readonly site: string;
  readonly key: string;
  readonly shown: string | null;
  /** The ids of its lost writes. */
  readonly lost: readonly string[];
  /** The clusters whose writes come here. */
  readonly sources: ReadonlySet<string>;
  /** The time here, and in the cluster whose clock is furthest ahead. */
  readonly version: number;
  readonly versionMax: number;
}

/** The writes of a key that may have come to a cluster, and those that must have. */
interface Evidence {
  readonly writes: readonly Written[];
  readonly sure: ReadonlySet<Written>;
  readonly history: History;
}

/** Of two writes that are further apart, the later one wins. */
const apartMs = 1_000;

/** Returns what is wrong with a key; undefined if nothing is. */
export function whyNotHeld(held: Held, history: History): string | undefined {
  const { site, key, shown, lost, sources } = held;
  const isNear = (deed: Deed) => deed.key === key && sources.has(deed.site);
  const writes = history.writes.filter(isNear);
  const stands = (deed: Deed) => !history.undoings.some((undoing) => undoes(undoing, deed));
  const seen = history.sights.filter((sight) => isNear(sight) && stands(sight)).map(({ id }) => id);
  const ids = new Set([shown, ...lost, ...seen]);
  const sure = new Set(
    writes.filter((one) => ids.has(one.id) || (one.version !== undefined && stands(one))),
  );
  for (const { saw } of sure) for (const one of writes) if (one.id === saw) sure.add(one);
  const kind = history.writes.find((one) => one.key === key)?.op ?? "set";
  const why = judges[kind](held, { writes, sure, history });
  if (why === undefined) return undefined;
  const lines = writes.map((one) => `${sure.has(one) ? "sure" : "perhaps"} ${JSON.stringify(one)}`);
  return [`${key} in ${site} shows ${shown} and lists [${lost}]: ${why}`, ...lines].join("\n");
}

const judges: Record<Written["op"], (held: Held, evidence: Evidence) => string | undefined> = {
  set: whyNotRegister,
  delete: whyNotRegister,
  add: whyNotSum,
  reset: whyNotSum,
  max: whyNotLargest,
  field: whyNotMerged,
  "field add": whyNotCounted,
};

function whyNotRegister(held: Held, evidence: Evidence): string | undefined {
  const { shown, lost } = held;
  const { writes, sure, history } = evidence;
  const there = shown === null ? lost : [shown, ...lost];
  if (new Set(there).size < there.length) return "a write is there twice";
  // A home that is undone does not know that it has given its keys away.
  if (lost.length > 0 && writes.some(({ hasHome }) => hasHome) && history.undoings.length === 0) {
    return "it has had two homes at once";
  }
  for (const id of there) {
    const write = writes.find((one) => one.id === id);
    if (write === undefined) return `nobody here can know ${id}`;
    if (write.expiry !== undefined && write.expiry[1] <= held.version) return `${id} has expired`;
    const next = [...sure].find(({ saw }) => saw === id);
    if (next !== undefined) return `${next.id} has replaced ${id}`;
  }
  for (const write of sure) {
    if (there.includes(write.id) || mayBeOver(write, held)) continue;
    const isDelete = write.op === "delete";
    const isSeen = writes.some((one) =>
      one !== write && one.endMs >= write.startMs &&
      (one.saw === undefined || one.saw === (isDelete ? null : write.id))
    );
    // A delete that equals what is shown has lost nothing. Without a link it leaves no trace.
    const isSilent = isDelete && (shown === null || !write.isLinked || history.hasForgotten);
    if (!isSeen && !isSilent) return `${write.id} is gone, and nobody has seen it`;
  }
  return whyNotLatest(held, evidence);
}

function whyNotLatest(held: Held, { writes, sure, history }: Evidence): string | undefined {
  const isEnd = (one: Written) => one.op === "delete" || mayBeOver(one, held);
  const winners = writes.filter((one) => held.shown === null ? isEnd(one) : one.id === held.shown);
  if (winners.length === 0 && sure.size > 0) return "nobody has deleted it";
  if (!writes.every(({ isSpoken }) => isSpoken)) return undefined;
  const later = [...sure].find((one) =>
    !(history.hasForgotten && isEnd(one)) &&
    winners.every(({ endMs }) => endMs + apartMs < one.startMs)
  );
  return later && `${later.id} is more than a second later`;
}

function mayBeOver({ expiry }: Written, { versionMax }: Held): boolean {
  return expiry !== undefined && expiry[0] <= versionMax;
}

function whyNotSum({ shown, lost }: Held, { writes, sure, history }: Evidence): string | undefined {
  const timesIn = (sum: string | null | undefined, { operand = 0 }: Written) =>
    Math.floor(Number(sum ?? 0) / operand) % 3;
  const adds = writes.filter(({ op }) => op === "add");
  const resets = writes.filter(({ op }) => op === "reset");
  const counted = adds.filter((add) => timesIn(shown, add) === 1);
  const sum = counted.reduce((sum, { operand = 0 }) => sum + operand, 0);
  if (sum !== Number(shown ?? 0)) return "an addition counts twice, or was never made";
  // One cluster resets a sum. Only after an undoing can two of its resets be unaware of each other.
  const isUndone = history.undoings.some(({ site }) => resets.some((one) => one.site === site));
  if (lost.length > 0 && !isUndone) return "additions do not conflict";
  for (const add of adds) {
    const meeting = resets.filter(({ saw }) => timesIn(saw, add) === 1);
    if (!counted.includes(add)) {
      if (sure.has(add) && meeting.length === 0) return `${add.id} does not count`;
    } else if (!isUndone && meeting.some((reset) => sure.has(reset))) {
      return `${add.id} counts again after a reset`;
    }
  }
  return undefined;
}

function whyNotLargest({ shown, lost }: Held, { writes, sure }: Evidence): string | undefined {
  if (lost.length > 0) return "maxima do not conflict";
  if (shown !== null && !writes.some(({ operand }) => operand === Number(shown))) {
    return "nobody has written that";
  }
  const larger = [...sure].find(({ operand = 0 }) => operand > Number(shown ?? 0));
  return larger && `${larger.id} is larger`;
}

/** Each write adds 1 to the field `n`, so concurrent results are often equal. */
function whyNotCounted({ shown, lost }: Held, { writes, sure }: Evidence): string | undefined {
  const { n = 0 } = JSON.parse(shown ?? "{}");
  if (n > writes.length) return "an increment counts twice";
  return n < sure.size && lost.length === 0 ? "an increment is lost without a conflict" : undefined;
}

/** Each cluster counts up a field of its own. */
function whyNotMerged(
  { shown, lost, sources }: Held,
  { writes, sure, history }: Evidence,
): string | undefined {
  const fields: Record<string, number> = JSON.parse(shown ?? "{}");
  if (lost.length > 0 && history.undoings.length === 0) return "different fields do not conflict";
  for (const site of new Set([...sources, ...Object.keys(fields)])) {
    const own = writes.filter((one) => one.site === site);
    const last = own.find(({ operand }) => operand === fields[site]);
    if (last === undefined && site in fields) return `nobody has written that into ${site}`;
    // After an undoing two writes of one field can be unaware of each other. Then one is listed.
    if (lost.length > 0) continue;
    const later = own.find((one) => sure.has(one) && one.startMs > (last?.endMs ?? -1));
    if (later !== undefined) return `the field of ${later.id} is gone`;
  }
  return undefined;
}

/** Returns the first value that a cluster has shown after it was replaced there; undefined if there is none. */
export function whyNotGone(
  { writes, sights, undoings, hasForgotten }: History,
): string | undefined {
  const registers = writes.filter(({ op }) => op === "set" || op === "delete");
  const byId = new Map(registers.map((one) => [one.id, one]));
  const deeds: (Written | Sight)[] = [...registers, ...sights]
    .filter(({ version }) => version !== undefined)
    .sort((left, right) => (left.version ?? 0) - (right.version ?? 0));
  for (const all of Map.groupBy(deeds, ({ site, key }) => `${site} ${key}`).values()) {
    const own = undoings.filter(({ site }) => site === all[0].site);
    // A write that nobody had met may stand where there had been a delete, if that has left no trace.
    const mayUncover = registers.some(({ key, op, expiry, isLinked }) =>
      key === all[0].key && (op === "delete" || expiry !== undefined) && (hasForgotten || !isLinked)
    );
    for (const endMs of [...own.map(({ toMs }) => toMs), Infinity]) {
      const past = all.filter((deed) =>
        deed.startMs < endMs && !own.some((one) => one.toMs < endMs && undoes(one, deed))
      );
      const gone = new Set<string | null | undefined>();
      let last: string | null = null;
      for (const deed of past) {
        const id = "op" in deed && deed.op === "delete" ? null : deed.id;
        if (id !== null && gone.has(id)) return `${id} is back: ${JSON.stringify(deed)}`;
        if (id !== last && !mayUncover) gone.add(last);
        for (let one = byId.get(deed.id ?? ""); one !== undefined; one = byId.get(one.saw ?? "")) {
          gone.add(one.saw);
        }
        last = id;
      }
    }
  }
  return undefined;
}

function undoes({ site, fromMs, toMs }: Undoing, deed: Deed): boolean {
  return deed.site === site && deed.endMs >= fromMs && deed.startMs <= toMs;
}
