import { deepEqual, equal } from "node:assert/strict";
import type { Command, StepCommand } from "../../../../sharding/shard/commands/command.ts";
import { GivenVersions } from "../../../../sharding/shard/replica/given_versions.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { oracleOver, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";
import { ModelEngine } from "../../../support/sharding/model_engine.ts";

/** Applies each command on a replica that is opened again from the stored state. */
function outcomesOf(commands: readonly (Command | StepCommand)[]): string[] {
  const clock = new SetClock();
  const engine = new ModelEngine();
  return commands.map((command) => {
    const versions = new GivenVersions(oracleOver(clock), clock, () => 0);
    const replica = new Replica({ engine, versions, retentionMs: 0 });
    replica.lead(true);
    const payload = buildEntry({ base: 0 }, [{ command }]);
    clock.micros += 2_000_000;
    replica.prepareHeader(1)?.select();
    replica.sealHeader(payload, 0, 1);
    return replica.apply({ index: replica.appliedIndex + 1, term: 1, payload })[0].outcome;
  });
}

const set = (id: number) => ({ kind: "write_fence", id, successor: "http://west" } as const);
const lift = (id: number) => ({ kind: "write_fence", id, successor: "" } as const);
const put = putText("a", "1");

Deno.test("A write fence is stored, and blocks writes until it is lifted", () => {
  deepEqual(
    outcomesOf([put, set(5), put, lift(5), put]),
    ["committed", "committed", "blocked", "committed", "committed"],
  );
});

Deno.test("A write fence ignores commands that arrive late", () => {
  equal(outcomesOf([lift(5), set(5), put]).at(-1), "committed");
  equal(outcomesOf([lift(5), set(4), put]).at(-1), "committed");
  equal(outcomesOf([set(6), lift(5), put]).at(-1), "blocked");
  equal(outcomesOf([lift(5), set(6), put]).at(-1), "blocked");
});
