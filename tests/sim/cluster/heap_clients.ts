/**
 * A program that fills and lists heaps through the real client. A heap is a group of keys in several shards that one
 * transaction writes, and that a range delete or their TTL removes. Every list must find all of a heap or nothing.
 *
 * @module
 */
import { prefixRange } from "../../../server/node/mod.ts";
import { type ClusterStage, memberOf, write } from "./cluster_clients.ts";
import { callOptions, drawReadOptions, runProgram, type Step } from "./program.ts";

const heapCount = 3;
const ttlMsMax = 2_000;
const requestMs = 3_000;

/** Runs one program until the stage is over. */
export function runHeapClient(stage: ClusterStage, id: number): Promise<void> {
  return runProgram(stage, `heap ${id}`, (step) => {
    const { random } = step.stage;
    const prefix = `heap/${random.below(heapCount)}/`;
    const choice = random.below(8);
    if (choice < 3) return fill(step, prefix, `${id}.${step.number}`);
    return choice < 4 ? clear(step, prefix) : check(step, prefix);
  });
}

/** One key alone could not be torn. */
function heapSizeOf({ kind }: ClusterStage): number {
  return 1 + kind.keysPerTransactionMax;
}

async function fill({ stage, db }: Step, prefix: string, value: string): Promise<void> {
  const { random } = stage;
  const ttl = random.below(2) === 0 ? undefined : `${1 + random.below(ttlMsMax)}ms` as const;
  const atomic = db.atomic();
  for (let at = 0; at < heapSizeOf(stage); at++) atomic.set(prefix + at, value, { ttl });
  await atomic.commit(callOptions);
}

/** Calls a node directly, because the client's `deleteAll` may take several commits. */
async function clear({ stage }: Step, prefix: string): Promise<void> {
  const [member, keyCountMax] = [memberOf(stage), heapSizeOf(stage)];
  if (member === undefined) return;
  await write(stage, member, async ({ database }) => {
    const command = { kind: "delete_range", range: prefixRange(prefix), keyCountMax } as const;
    const result = await database.run(command, member.deadline(requestMs));
    if (result.outcome === "committed" && ![0, keyCountMax].includes(result.deletedCount)) {
      stage.notes.wrongs.push(
        `${member.name} has deleted ${result.deletedCount} keys of ${prefix}`,
      );
    }
    return result;
  });
}

async function check({ stage, db }: Step, prefix: string): Promise<void> {
  const entries = await db.list({ prefix }, drawReadOptions(stage)).toArray();
  stage.notes.wholeReadCount++;
  const values = new Set(entries.map(({ value }) => value));
  if (entries.length === 0 || (entries.length === heapSizeOf(stage) && values.size === 1)) return;
  stage.notes.wrongs.push(`A list has a part of a heap: ${JSON.stringify(entries)}`);
}
