/**
 * The check of a link: compares the IDs of the writes and the visible values on both sides, range by range, while both
 * accept writes.
 *
 * The sums of buckets find the ranges that differ. A key there is **on its way** if one side has a write of it that
 * the other does not know, or has yet to tell of it. Only the other keys are named, so the result covers the writes
 * from before the check only if a two-way barrier has passed. Nothing is committed.
 *
 * @module
 */
import { covers, nameText } from "../../sharding/shard/conflicts/write.ts";
import { rangesOf } from "./directory.ts";
import { differingOf, pageBounds } from "./giver.ts";
import { type Knowledge, seenOf, within } from "./knowledge.ts";
import type { LinkCheck } from "./link_admin.ts";
import { type Ask, type Body, checking, namedCountMax, type PageKey } from "./message.ts";
import type { Bucket, KeysAt, LinkReads } from "./reads.ts";
import { need } from "./shape.ts";
import type { Definition, States } from "./states.ts";
import { bucketKeyCount, summedCountMax } from "./taker.ts";

/** Dependencies of a check. */
export interface Comparing {
  readonly states: States;
  readonly reads: LinkReads;
  /** False if either site may have a node of release 0.6.0, which compares only IDs. */
  readonly withValues: boolean;
}

/** A key on one side. */
type Compared = PageKey & { readonly digest?: number };

/** The sums of the next keys from `start`, with the sight in which they were made. */
type Summed = Awaited<ReturnType<typeof sightOf>> & { start: string; buckets: Bucket[] };

/** Runs a check. @param call Brings an ask to `answerCheck` of the peer. @throws {LinkError} @throws {ShardError} */
export async function runCheck(
  link: Definition,
  comparing: Comparing,
  call: (ask: Ask) => Promise<Body>,
): Promise<LinkCheck> {
  const { states, reads, withValues } = comparing;
  const found = {
    keyCount: 0,
    differingCount: 0,
    differing: [] as string[],
    valuesCompared: withValues,
  };
  const cut = { cut: bucketKeyCount, keyCountMax: summedCountMax };
  const summed = async (start: string): Promise<Summed> => {
    const sight = await sightOf(link, start, comparing);
    return {
      ...sight,
      start,
      buckets: await reads.sums({ ...sight.question, ...cut }, states.soon),
    };
  };
  let ahead: Summed | undefined;
  for (let start: string | undefined = ""; start !== undefined;) {
    const sums: Summed = ahead?.start === start ? ahead : await summed(start);
    const { question, knowledge, position, buckets } = sums;
    const summedEnd: string | undefined = buckets[buckets.length - 1].end;
    const piece: Required<Ask>["piece"] = { version: question.at, start };
    const { sizeBytesMax } = pageBounds;
    // This side makes its next sums while the other makes these.
    const [{ page, keys = [] }, next]: [Body, Summed | undefined] = await Promise.all([
      call({ position, piece, knowledge, buckets, sizeBytesMax, withValues }),
      summedEnd === undefined ? undefined : summed(summedEnd),
    ]);
    ahead = next;
    const { differing = [], digests, ...other } = checking(() => {
      need(page !== undefined && (page.end === undefined || page.end > piece.start), "no page");
      return page;
    });
    const ranges = within(rangesOf(link.prefixes), differing);
    const own = await sideOf({ ...question, ranges }, other, { ...comparing, link });
    const end: string | undefined = own.next ?? other.end;
    if (digests?.length !== keys.length) found.valuesCompared = false;
    const received: Compared[] = keys.map((one, index) => ({ ...one, digest: digests?.[index] }));
    const sides = [own.keys, received].map((side) => new Map(side.map((one) => [one.key, one])));
    for (const key of [...new Set(sides.flatMap((side) => [...side.keys()]))].sort()) {
      if (end !== undefined && key >= end) break;
      const [mine, theirs] = sides.map((side) => side.get(key));
      if (isAlike(mine, theirs)) continue;
      if (found.differingCount++ < namedCountMax) found.differing.push(key);
    }
    const counted = end === summedEnd ? buckets : await reads.sums(
      { ...question, ...cut, ranges: within(question.ranges, [{ end }]) },
      states.soon,
    );
    for (const { count } of counted) found.keyCount += count;
    start = end;
  }
  return found;
}

/** Answers an ask of a check with the keys in the ranges that differ. @throws {ShardError} */
export async function answerCheck(link: Definition, ask: Ask, comparing: Comparing): Promise<Body> {
  const { piece, buckets } = ask;
  if (piece === undefined || buckets === undefined) return {};
  const { question, knowledge, position } = await sightOf(link, piece.start, comparing);
  const compared = await differingOf(buckets, question, comparing);
  const { keys, next } = await sideOf({ ...question, ranges: compared.ranges }, ask, {
    ...comparing,
    link,
  });
  const end = next ?? compared.end;
  const differing = within(compared.ranges, [{ end }]).map(({ start, end }) => ({ start, end }));
  const page = { from: { position: 0 }, version: question.at, hasMore: true };
  const digests = comparing.withValues ? keys.map(({ digest = 0 }) => digest) : undefined;
  return { page: { ...page, end, differing, knowledge, position, digests }, keys };
}

/** Returns the keys from `start`, the knowledge, and the position in the peer's log, all as of now. */
async function sightOf(
  link: Definition,
  start: string,
  { states, reads, withValues }: Comparing,
): Promise<{ question: KeysAt & { ranges: Knowledge }; knowledge: Knowledge; position: number }> {
  const at = await reads.present(states.soon);
  const taken = await states.read("taken", at);
  const ranges = within(rangesOf(link.prefixes), [{ start }]);
  return {
    question: { ranges, at, links: states.settings, withoutDead: true, withValues },
    knowledge: states.knowledgeOf(link, at, taken),
    position: states.placeOf(link, taken).position,
  };
}

/** Returns the first keys with the names of their writes. Those on their way to the other side are told. */
async function sideOf(
  question: KeysAt & { readonly ranges: Knowledge },
  other: { readonly knowledge: Knowledge; readonly position?: number },
  { states, reads, link }: Comparing & { readonly link: Definition },
): Promise<{ keys: Compared[]; next: string | undefined }> {
  if (question.ranges.length === 0) return { keys: [], next: undefined };
  const all = await reads.records({ ...question, ...pageBounds, withoutDead: false }, states.soon);
  const ranges = within(question.ranges, [{ end: all.next }]);
  const unbounded = { keyCountMax: Infinity, sizeBytesMax: Infinity };
  const living = await reads.records(
    { ...question, ...unbounded, ranges, withValues: false },
    states.soon,
  );
  const alive = new Set(living.keys.map(({ key }) => key));
  // Over a link that only takes, no own write is on its way.
  const staying = link.direction === "in" ? question.links.pasts.map((one) => one.identity) : [];
  const keys = all.keys.map(({ key, known, toldAt, digest }) => {
    const seen = seenOf(other.knowledge, key);
    const isTold = !known.some(({ identity }) => staying.includes(identity)) &&
      (toldAt > (other.position ?? 0) || known.some((name) => !covers(seen, name)));
    return { key, known, fresh: [], isTold, isDead: !alive.has(key), digest };
  });
  return { keys, next: all.next };
}

function isAlike(mine: Compared | undefined, theirs: Compared | undefined): boolean {
  const hasSameValue = !mine?.digest || !theirs?.digest || mine.digest === theirs.digest;
  const namesOf = (side?: PageKey) => side?.known.map(nameText).sort().join();
  return mine?.isTold || theirs?.isTold || (namesOf(mine) === namesOf(theirs) && hasSameValue) ||
    (mine?.isDead !== false && theirs?.isDead !== false);
}
