/**
 * A client of a simulated cluster that fills and clears heaps: keys in several shards that come and go
 * together, by a transaction, a deletion of their range, or when their time has passed. Whoever looks, at any
 * node and any version, finds all of a heap or nothing.
 *
 * @module
 */
import { prefixRange } from "../../../server/node/mod.ts";
import { scanToLimit } from "../scan_to_limit.ts";
import {
  ask,
  type ClusterStage,
  drawFreshness,
  memberOf,
  sleepToBeat,
  text,
  write,
} from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

const heapCount = 3;
const ttlMsMax = 2_000;
const requestMs = 3_000;
const decoder = new TextDecoder();

/** Fills, clears and looks until the stage is over. */
export async function runHeapClient(stage: ClusterStage, id: number): Promise<void> {
  const client = { session: 0 };
  for (let count = 0; !stage.isOver; count++) {
    await sleepToBeat(stage);
    const member = memberOf(stage);
    if (member === undefined) continue;
    const heap = `heap/${stage.random.below(heapCount)}/`;
    const choice = stage.random.below(8);
    if (choice < 3) await fill(stage, member, { heap, value: `${id}.${count}` });
    else if (choice < 4) await clear(stage, member, heap);
    else await look(stage, member, { heap, client });
  }
}

/** One key alone could not be torn. */
function heapSizeOf({ kind }: ClusterStage): number {
  return 1 + kind.keysPerTransactionMax;
}

async function fill(
  stage: ClusterStage,
  member: SimMember,
  { heap, value }: { readonly heap: string; readonly value: string },
): Promise<void> {
  const { random } = stage;
  const ttlMicros = random.below(2) === 0 ? undefined : 1_000 * (1 + random.below(ttlMsMax));
  const mutations = Array.from({ length: heapSizeOf(stage) }, (_, place) => {
    return { op: "set" as const, key: `${heap}${place}`, value: { ...text(value), ttlMicros } };
  });
  await write(stage, member, (node) =>
    node.database.run(
      { kind: "transaction", checks: [], mutations, reads: [] },
      member.deadline(requestMs),
    ));
}

async function clear(stage: ClusterStage, member: SimMember, heap: string): Promise<void> {
  const keyCount = heapSizeOf(stage);
  let deletedCount = 0;
  await write(stage, member, async (node) => {
    const result = await node.database.run(
      { kind: "delete_range", range: prefixRange(heap), keyCountMax: keyCount },
      member.deadline(requestMs),
    );
    if (result.outcome === "committed") ({ deletedCount } = result);
    return result;
  });
  if (deletedCount === 0 || deletedCount === keyCount) return;
  stage.notes.wrongs.push(`${member.name} has deleted ${deletedCount} keys of ${heap}`);
}

async function look(
  stage: ClusterStage,
  member: SimMember,
  { heap, client }: { readonly heap: string; readonly client: { session: number } },
): Promise<void> {
  const keyCount = heapSizeOf(stage);
  const freshness = drawFreshness(stage, client);
  const options = { ...member.deadline(requestMs), freshness, limit: keyCount + 1 };
  const page = await ask(
    stage,
    member,
    (node) => scanToLimit(node.database, prefixRange(heap), options),
  );
  if (page === undefined) return;
  client.session = Math.max(client.session, page.version);
  stage.notes.wholeReadCount++;
  const values = page.entries.map(({ bytes }) => decoder.decode(bytes));
  const isWhole = values.length === keyCount && new Set(values).size === 1;
  if (isWhole || values.length === 0) return;
  const found = page.entries.map(({ key, version }, place) => `${key} ${values[place]} ${version}`);
  stage.notes.wrongs.push(`${member.name} shows a part at ${page.version}: ${found.join(", ")}`);
}
