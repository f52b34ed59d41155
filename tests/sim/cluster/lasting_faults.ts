/**
 * Partial faults that last until the cluster has made progress. Each leaves a connected majority, so every running
 * node must serve writes, transactions and lists on all shards before the fault ends.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { prefixRange } from "../../../sharding/shard/model/key_codec.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import type { SimMember } from "./sim_member.ts";
import type { SimNetwork } from "./sim_network.ts";

/** The parts of a cluster that a lasting fault uses. */
export interface LastingStage {
  readonly scheduler: Scheduler;
  readonly network: SimNetwork;
  readonly random: Random;
  readonly members: readonly SimMember[];
}

/** Longer than a cut takes to close its connections. Progress before that would prove little. */
export const noticedMs = 3_000;

const prefix = "progress/";
const requestMs = 2_000;

/** Faults of links. They leave a route between any two nodes, and need members that relay. */
export const lastingLinkFaults: Readonly<Record<string, (stage: LastingStage) => void>> = {
  "lasting broken link": (stage) => {
    const [first, second] = oracleFirst(stage);
    cutLink(stage, [first, second]);
  },
  "lasting one-way link": (stage) => {
    const ends = oracleFirst(stage).slice(0, 2);
    const [from, to] = stage.random.below(2) === 0 ? ends : ends.reverse();
    stage.network.cuts.add(`${from.address}>${to.address}`);
  },
  "lasting bridge": (stage) => {
    const row = oracleFirst(stage);
    const middle = Math.floor(row.length / 2);
    for (const left of row.slice(0, middle)) {
      for (const right of row.slice(middle + 1)) cutLink(stage, [left, right]);
    }
  },
  "lasting chain": (stage) => {
    const row = oracleFirst(stage);
    row.forEach((left, place) => {
      for (const right of row.slice(place + 2)) cutLink(stage, [left, right]);
    });
  },
};

/** Kills members, the meta leader first in half of the cases. */
export function killMinority(stage: LastingStage, count: number): void {
  const row = oracleFirst(stage);
  if (stage.random.below(2) === 0) row.reverse();
  for (const member of row.slice(0, count)) member.kill();
}

/** Kills every member of a zone. */
export function killZone({ members }: Pick<LastingStage, "members">, zone: string): void {
  for (const member of members) if (member.zone === zone) member.kill();
}

/** Returns the zones and nodes that a member's overview says the cluster cannot lose, such as `zone a`. */
export async function failurePointsAt({ door }: SimMember): Promise<string[] | undefined> {
  const response = await door?.(new Request("http://localhost/v1/overview"));
  const { cannotLose }: { cannotLose?: { kind: string; name: string }[] } =
    await response?.json() ?? {};
  return cannotLose?.map(({ kind, name }) => `${kind} ${name}`);
}

/**
 * Resolves once each running data node has written to every shard, committed a transaction across all of them, and
 * listed them linearizably.
 *
 * @param onFailure Receives each failed attempt.
 */
export async function makeProgress(
  { scheduler, members }: Pick<LastingStage, "scheduler" | "members">,
  onFailure: (text: string) => void = () => {},
): Promise<void> {
  for (const member of members.filter(({ node }) => node?.cluster.holdsData === true)) {
    for (const [name, step] of Object.entries(steps)) {
      for (;;) {
        try {
          await step(member);
          break;
        } catch (error) {
          onFailure(`${name} through ${member.name}: ${error}`);
          await new Promise<void>((resolve) => scheduler.after(50, resolve));
        }
      }
    }
  }
}

/** Runs `makeProgress` to its end. @throws with the last failure, if that takes too long. */
export async function expectProgress(
  stage: Pick<LastingStage, "scheduler" | "members">,
  { fault, withinMs }: { readonly fault: string; readonly withinMs: number },
): Promise<void> {
  let last = "no response";
  await stage.scheduler.until(makeProgress(stage, (text) => last = text), withinMs)
    .catch((cause) => {
      throw new Error(`No progress during a ${fault}: ${last}`, { cause });
    });
}

/** Returns one key of each shard. */
export function keyPerShard(member: SimMember, start = prefix): string[] {
  const { shardMap } = nodeOf(member).cluster;
  const keys = new Map<number, string>();
  for (let count = 0; keys.size < shardMap.count && count < 100_000; count++) {
    keys.set(shardMap.shardOf(`${start}${count}`), `${start}${count}`);
  }
  return [...keys.values()];
}

/** They only delete absent keys, so they change nothing that other checks compare. */
const steps: Readonly<Record<string, (member: SimMember) => Promise<unknown>>> = {
  "a write": async (member) => {
    const { database } = nodeOf(member);
    const results = await Promise.all(
      keyPerShard(member).map((key) =>
        database.run({ kind: "delete", key }, member.deadline(requestMs))
      ),
    );
    for (const { outcome } of results) equal(outcome, "committed");
  },
  "a transaction": async (member) => {
    const mutations = keyPerShard(member).map((key) => ({ op: "delete", key } as const));
    const { outcome } = await nodeOf(member).database.run(
      { kind: "transaction", checks: [], mutations, reads: [] },
      member.deadline(requestMs),
    );
    equal(outcome, "committed");
  },
  "a list": (member) =>
    nodeOf(member).database.count(prefixRange(prefix), member.deadline(requestMs)),
};

function nodeOf({ node, name }: SimMember): NonNullable<SimMember["node"]> {
  if (node === undefined) throw new Error(`${name} is down`);
  return node;
}

/** Returns the meta leader, and then the other members in random order. */
function oracleFirst({ members, random }: LastingStage): SimMember[] {
  const left = [...members];
  const rank = ({ node }: SimMember) => node?.cluster.isMetaLeader === true ? 0 : 1;
  return members.flatMap(() => left.splice(random.below(left.length), 1))
    .sort((one, other) => rank(one) - rank(other));
}

function cutLink({ network }: LastingStage, [one, other]: readonly SimMember[]): void {
  network.cuts.add(`${one.address}>${other.address}`).add(`${other.address}>${one.address}`);
}
