import { deepEqual, throws } from "node:assert/strict";
import { nothingFollowed } from "../../../../sharding/shard/commands/following.ts";
import {
  decodeMachineState,
  encodeMachineState,
} from "../../../../sharding/shard/replica/machine_state.ts";
import { MalformedBytesError } from "../../../../storage/env/mod.ts";
import { survivesDamage } from "../codec_properties.ts";
import * as fc from "../../../support/fast_check.ts";

const nothingMore = { abandoned: undefined, following: undefined };
const machineState = fc.record({
  windowEnd: fc.maxSafeNat(),
  abandoned: fc.option(fc.record({ after: fc.maxSafeNat(), before: fc.maxSafeNat() }), {
    nil: undefined,
  }),
  following: fc.option(
    fc.record({
      whole: fc.maxSafeNat(),
      position: fc.maxSafeNat(),
      target: fc.maxSafeNat(),
      worker: fc.maxSafeNat(),
      importCount: fc.maxSafeNat(),
    }),
    { nil: undefined },
  ),
});

Deno.test("encodeMachineState() writes format 3, and format 4 in a cluster that was restored", () => {
  const state = { windowEnd: 258, ...nothingMore };
  deepEqual([...encodeMachineState(state)], [3, 2, 1, 0, 0, 0, 0, 0, 0]);
  const restored = encodeMachineState({ windowEnd: 258, abandoned: { after: 7, before: 9 } });
  const none = Array(7).fill(0);
  deepEqual([...restored], [4, 2, 1, 0, 0, 0, 0, 0, 0, 1, 7, ...none, 9, ...none]);
});

Deno.test("decodeMachineState() gives back the state, that of format 2, and that of an empty replica", async () => {
  const empty = { windowEnd: 0, abandoned: undefined, following: nothingFollowed };
  deepEqual(decodeMachineState(new Uint8Array(0)), empty);
  const older = Uint8Array.of(2, 2, 1, 0, 0, 0, 0, 0, 0, 2, 0x65, 0xff);
  deepEqual(decodeMachineState(older), { windowEnd: 258, ...nothingMore });
  await fc.assert(fc.property(machineState, (given) => {
    deepEqual(decodeMachineState(encodeMachineState(given)), given);
  }));
});

Deno.test("decodeMachineState() refuses another format, a cut and bytes behind the end", () => {
  throws(() => decodeMachineState(new Uint8Array(9).fill(5)), { code: "unsupported_format" });
  for (const bytes of [Array(8).fill(3), [3, ...Array(9).fill(0)]]) {
    throws(() => decodeMachineState(Uint8Array.from(bytes)), MalformedBytesError);
  }
});

Deno.test("decodeMachineState() survives damage", async () => {
  await survivesDamage(
    machineState.map(encodeMachineState),
    (bytes) => void decodeMachineState(bytes),
  );
});
