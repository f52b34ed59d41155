import { deepEqual, equal, throws } from "node:assert/strict";
import { encodeWitnessHead, WitnessMachine } from "../../../consensus/group/witness_machine.ts";
import { expectedInvariant } from "../../support/invariants.ts";

Deno.test("WitnessMachine passes over everything in order, and keeps nothing", () => {
  const machine = new WitnessMachine<string>();
  machine.skip({ index: 1, term: 1 });
  deepEqual(machine.apply({ index: 2, term: 3, payload: Uint8Array.of(1) }), []);
  deepEqual([machine.appliedIndex, machine.appliedTerm, machine.durableIndex], [2, 3, 2]);
  throws(() => machine.skip({ index: 4, term: 3 }), expectedInvariant());
});

Deno.test("WitnessMachine takes a raft snapshot that is only a place in the log", async () => {
  const machine = new WitnessMachine<string>();
  const sink = machine.receive(encodeWitnessHead({ index: 40, term: 7 }));
  deepEqual(sink.received, []);
  equal(machine.appliedIndex, 0);
  await sink.install();
  deepEqual([machine.appliedIndex, machine.appliedTerm], [40, 7]);
  throws(() => machine.stand({ index: 39, term: 7 }), expectedInvariant());
});
