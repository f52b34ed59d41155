/**
 * Programs that use the real client to turn a ring of nodes over keys of all shards (`shards/ring.ts`).
 * Whoever lists it finds it whole, at any node, page by page, and at any version since it was made.
 *
 * @module
 */
import type { Entry, Page, Reading } from "../../../client/types.ts";
import { drawSize } from "../configuration/configuration.ts";
import { firstRing, type RingEntry, ringPrefix, turnRing, whyNoRing } from "../shards/ring.ts";
import { versionOf } from "../switchover/ledger.ts";
import { type ClusterStage, identityOf, memberOf, sleep, text, write } from "./cluster_clients.ts";
import { callOptions, drawReadOptions, runProgram, type Step } from "./program.ts";

const requestMs = 3_000;

/** Makes the ring, before anybody else asks for it. */
export async function makeRing(stage: ClusterStage, id: number): Promise<void> {
  const request = identityOf({ id, count: 0 });
  const mutations = firstRing().map((node) => ({
    op: "set" as const,
    key: node.key,
    value: text(node.text),
  }));
  for (;;) {
    const member = memberOf(stage);
    if (member !== undefined) {
      const outcome = await write(stage, member, (node) =>
        node.database.run(
          { kind: "transaction", checks: [], mutations, reads: [] },
          { ...member.deadline(requestMs), request },
        ));
      if (outcome === "done") return;
    }
    await sleep(stage, 100);
  }
}

/** Lists and turns the ring until the stage is over. */
export function runRingClient(stage: ClusterStage, id: number): Promise<void> {
  let hasSeenRing = false;
  return runProgram(stage, `ring ${id}`, async (step) => {
    // After one linearizable list, the session keeps stale reads from preceding the ring.
    const pages = await listRing(step, hasSeenRing ? drawReadOptions(step.stage) : callOptions);
    hasSeenRing = true;
    stage.notes.wholeReadCount++;
    const wrong = whyNoRing(
      pages.map(({ version, entries }) => ({
        version: versionOf(version),
        entries: nodesOf(entries),
      })),
    );
    if (wrong === undefined) await turn(step, pages.flatMap(({ entries }) => entries));
    else stage.notes.wrongs.push(wrong);
  });
}

async function listRing({ stage, db }: Step, options: Reading): Promise<Page<string>[]> {
  const limit = drawSize(stage.random, 1, stage.kind.batchSizeMax);
  const pages: Page<string>[] = [];
  for (let cursor: string | null | undefined; cursor !== null; cursor = pages.at(-1)?.cursor) {
    pages.push(await db.page<string>({ prefix: ringPrefix }, { ...options, limit, cursor }));
  }
  return pages;
}

/** Turns the ring if it is still as it was read. */
async function turn({ stage, db }: Step, entries: readonly Entry<string>[]): Promise<void> {
  const atomic = db.atomic();
  for (const { key, text } of turnRing(stage.random, nodesOf(entries))) {
    atomic.check(key, entries.find((entry) => entry.key === key)?.version ?? null);
    if (text === undefined) atomic.delete(key);
    else atomic.set(key, text, { contentType: "text/plain" });
  }
  await atomic.commit(callOptions);
}

function nodesOf(entries: readonly Entry<string>[]): RingEntry[] {
  return entries.map(({ key, value }) => ({ key, text: value }));
}
