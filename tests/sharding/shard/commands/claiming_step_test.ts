import { deepEqual, equal, ok } from "node:assert/strict";
import { readForBuild } from "../../../../sharding/shard/indexes/claims.ts";
import { endOfBuild, isAtEnd } from "../../../../sharding/shard/model/declarations.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { finishSteps, SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo } from "../../../support/share.ts";
import {
  createUnique,
  putUser,
  setUsers,
  told,
  UniqueShard,
} from "../../../support/sharding/unique_users.ts";

const names = [..."abcdef"];

/** Returns the live keys, each with its envelope and its value. */
function usersOf({ replica }: UniqueShard): { key: string; envelope: Uint8Array; v: number }[] {
  return names.flatMap((name) => {
    const key = `u/${name}`;
    const envelope = replica.store.get(`k${key}`, replica.lastVersion)?.bytes;
    if (envelope === undefined) return [];
    const { v } = JSON.parse(new TextDecoder().decode(decodeValue(envelope, 0).bytes));
    return { key, envelope, v };
  });
}

/** Builds beside random writes and expiry. Returns whether the index has become whole. */
function buildBesideWrites(random: SeededRandom): boolean {
  const shard = new UniqueShard();
  const name = (): string => names[random.below(names.length)];
  const value = (): number => random.below(24);
  const ttl = (): number | undefined => random.below(3) === 0 ? 1_000 : undefined;
  const write = (): void => {
    shard.clock.micros += random.below(400);
    const commands = [
      putUser(name(), value(), ttl()),
      setUsers({ [name()]: undefined, [name()]: value() }),
      { kind: "delete", key: `u/${name()}` } as const,
    ];
    shard.run(commands[random.below(commands.length)]);
  };
  for (const one of names) shard.run(putUser(one, value(), ttl()));
  shard.run(createUnique);
  while (shard.declared.clash === undefined && !isAtEnd(shard.declared)) {
    // The leader reads ahead, and writes overtake its step.
    const step = { ...shard.nextStep(1 + random.below(3)), takesClaims: true } as const;
    for (const { key, envelope } of usersOf(shard)) {
      finishSteps(readForBuild(shard.declared, key, envelope));
    }
    for (let count = random.below(3); count > 0; count--) write();
    shard.step(step);
    const { position, clash } = shard.declared;
    if (clash !== undefined || position !== step.position) continue;
    const first = usersOf(shard).find(({ key }) => `k${key}` >= position);
    ok(first !== undefined, "A step without keys reaches the end");
    shard.step({ kind: "claim", notes: [shard.noteOf("taker", first.key)] });
  }
  if (shard.declared.clash !== undefined) return false;
  shard.run({ kind: "declare", declaration: endOfBuild(shard.declared) });
  const users = usersOf(shard);
  equal(new Set(users.map(({ v }) => v)).size, users.length);
  shard.checkEntries();
  for (const { key, v } of users) {
    const [result] = shard.run(putUser("other", v));
    const isLive = usersOf(shard).some((one) => one.key === key);
    deepEqual(told(result), isLive ? key : "committed");
  }
  return true;
}

Deno.test("Steps that take claims admit no duplicate, whatever writes overtake them", () => {
  const outcomes = numbersTo(300).map((seed) => buildBesideWrites(new SeededRandom(seed)));
  ok(outcomes.filter(Boolean).length >= 50 && outcomes.includes(false));
});
