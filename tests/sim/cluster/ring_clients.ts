/**
 * Clients of a simulated cluster that turn a ring of nodes over keys of all shards (`shards/ring.ts`).
 * Whoever lists it finds it whole, at any node, page by page, and at any version since it was made.
 *
 * @module
 */
import { prefixRange } from "../../../server/node/mod.ts";
import {
  firstRing,
  type RingChange,
  type RingPage,
  ringPrefix,
  turnRing,
  whyNoRing,
} from "../shards/ring.ts";
import { drawSize } from "../configuration.ts";
import {
  ask,
  type ClusterStage,
  drawFreshness,
  identityOf,
  memberOf,
  sleep,
  sleepToBeat,
  text,
  write,
} from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

const requestMs = 3_000;
const decoder = new TextDecoder();

/** A page with the version of each of its entries. */
interface ReadPage extends RingPage {
  readonly entries: readonly {
    readonly key: string;
    readonly text: string;
    readonly version: number;
  }[];
}

/** Makes the ring, before anybody else asks for it. */
export async function makeRing(stage: ClusterStage, id: number): Promise<void> {
  const request = identityOf({ id, count: 0 });
  for (;;) {
    const member = memberOf(stage);
    if (member !== undefined) {
      const outcome = await write(stage, member, (node) =>
        node.database.run(
          { kind: "transaction", checks: [], mutations: firstRing().map(mutationOf), reads: [] },
          { ...member.deadline(requestMs), request },
        ));
      if (outcome === "done") return;
    }
    await sleep(stage, 100);
  }
}

/** Lists and turns the ring until the stage is over. */
export async function runRingClient(stage: ClusterStage): Promise<void> {
  // None of its reads is older than the ring.
  const client = { session: stage.notes.toldVersion };
  while (!stage.isOver) {
    await sleepToBeat(stage);
    const member = memberOf(stage);
    const pages = member === undefined ? undefined : await listRing(stage, member, client);
    const turner = memberOf(stage);
    if (pages === undefined || turner === undefined) continue;
    stage.notes.wholeReadCount++;
    const wrong = whyNoRing(pages);
    if (wrong === undefined) await turn(stage, turner, pages);
    else stage.notes.wrongs.push(`${member?.name}: ${wrong}`);
  }
}

/** Reads the ring; undefined where a page was refused. */
async function listRing(
  stage: ClusterStage,
  member: SimMember,
  client: { session: number },
): Promise<ReadPage[] | undefined> {
  const freshness = drawFreshness(stage, client);
  const limit = drawSize(stage.random, 1, stage.kind.batchSizeMax);
  const { start, end } = prefixRange(ringPrefix);
  const pages: ReadPage[] = [];
  for (let from = start;;) {
    const options = { ...member.deadline(requestMs), freshness, limit, at: pages.at(0)?.version };
    const page = await ask(
      stage,
      member,
      (node) => node.database.scan({ start: from, end }, options),
    );
    if (page === undefined) return undefined;
    const entries = page.entries.map(({ key, bytes, version }) => {
      return { key, text: decoder.decode(bytes), version };
    });
    pages.push({ version: page.version, entries });
    const last = entries.at(-1);
    if (!page.hasMore || last === undefined) return pages;
    from = `${last.key}\0`;
  }
}

/** Turns the ring if it is still as it was read. */
async function turn(
  stage: ClusterStage,
  member: SimMember,
  pages: readonly ReadPage[],
): Promise<void> {
  const entries = pages.flatMap((page) => page.entries);
  const versions = new Map(entries.map(({ key, version }) => [key, version]));
  const changes = turnRing(stage.random, entries);
  const checks = changes.map(({ key }) => ({ key, version: versions.get(key) ?? null }));
  await write(stage, member, (node) =>
    node.database.run(
      { kind: "transaction", checks, mutations: changes.map(mutationOf), reads: [] },
      member.deadline(requestMs),
    ));
}

function mutationOf({ key, text: value }: RingChange) {
  return value === undefined
    ? { op: "delete" as const, key }
    : { op: "set" as const, key, value: text(value) };
}
