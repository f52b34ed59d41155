import { deepEqual, equal, throws } from "node:assert/strict";
import {
  GivenVersions,
  givenWindowMicros,
} from "../../../../sharding/shard/replica/given_versions.ts";
import { ReplicaVersions } from "../../../../sharding/shard/replica/replica_versions.ts";
import { appliedNothing } from "../../../../storage/mvcc/applied_state.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import { expectedInvariant } from "../../../support/invariants.ts";

/** An oracle that a test answers for. */
class SetOracle {
  known = 0;
  isHere = true;
  readonly asked: { count: number; above: number; answer: (base: number) => void }[] = [];

  draw(count: number, { above = 0 } = {}): number | Promise<number> {
    if (this.isHere) return this.known = Math.max(this.known, above) + 10;
    const { promise, resolve } = Promise.withResolvers<number>();
    this.asked.push({ count, above, answer: resolve });
    return promise;
  }
}

function open() {
  const oracle = new SetOracle();
  const settled = { version: 0 };
  const source = new GivenVersions(oracle, new SetClock(), () => settled.version);
  const engine = { applied: { ...appliedNothing, term: 1 } };
  const versions = new ReplicaVersions({ engine: engine as never, source, windowEnd: 0 });
  const apply = (lastVersion: number) => {
    versions.applied(lastVersion);
    engine.applied = { ...engine.applied, index: engine.applied.index + 1, lastVersion };
  };
  return { oracle, settled, source, versions, apply };
}

Deno.test("GivenVersions has the oracle's versions at once if that is here", () => {
  const { oracle, settled, source } = open();
  const header = source.prepare(3);
  deepEqual([header.ready, header.select()], [undefined, true]);
  settled.version = 7;
  deepEqual(source.take(3), { base: 10, windowEnd: 7 });
  throws(() => source.take(1), expectedInvariant(/has asked for as many versions/));
  source.startAbove(50);
  equal(source.prepare(1).ready, undefined);
  equal(oracle.known, 60);
});

Deno.test("GivenVersions never uses an answer that belongs to an earlier leadership", async () => {
  const { oracle, source } = open();
  oracle.isHere = false;
  const late = source.prepare(1);
  source.startAbove(300);
  oracle.asked[0].answer(250);
  await late.ready;
  equal(late.select(), false);
  throws(() => source.take(1), expectedInvariant(/has asked for as many versions/));
});

Deno.test("GivenVersions gives each entry its own response, unless that is below the previous entry", async () => {
  const { oracle, source } = open();
  oracle.isHere = false;
  const headers = [source.prepare(2), source.prepare(3), source.prepare(1)];
  oracle.asked[2].answer(150);
  oracle.asked[1].answer(200);
  oracle.asked[0].answer(100);
  await Promise.all(headers.map(({ ready }) => ready));
  deepEqual([headers[0].select(), source.take(2).base], [true, 100]);
  deepEqual([headers[1].select(), source.take(3).base], [true, 200]);
  equal(headers[2].select(), false);
});

Deno.test("ReplicaVersions among other shards is current once an entry of the own leadership is applied", () => {
  const { versions, apply } = open();
  equal(versions.isCurrent, true);
  versions.lead(true);
  equal(versions.isCurrent, false);
  versions.prepare(1)?.select();
  const { base } = versions.seal(1);
  versions.check(base);
  apply(base);
  equal(versions.isCurrent, true);
  equal(versions.closed, base);
  versions.lead(false);
  versions.lead(true);
  equal(versions.isCurrent, false);
});

Deno.test("ReplicaVersions closes what it has promised, and draws above it", () => {
  const { versions, apply, oracle } = open();
  versions.lead(true);
  versions.prepare(1)?.select();
  apply(versions.seal(1).base);
  oracle.known = 70;
  versions.closeVersion(70);
  equal(versions.closed, 70);
  versions.prepare(1)?.select();
  const { base } = versions.seal(1);
  equal(base > 70, true);
  throws(() => versions.check(70), expectedInvariant(/comes after 70 was closed/));
});

Deno.test("GivenVersions does not take versions for the time that run ahead by the oracle's window", () => {
  const reached: number[] = [];
  const time = { wallMicros: () => 0, reached: (micros: number) => void reached.push(micros) };
  new GivenVersions(new SetOracle(), time, () => 0).startAbove(1_000_000 + givenWindowMicros);
  deepEqual(reached, [1_000_000]);
});
