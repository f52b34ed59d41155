import { deepEqual, equal } from "node:assert/strict";
import type { Command, StepCommand } from "../../../../sharding/shard/commands/command.ts";
import type { Reshard } from "../../../../sharding/shard/commands/reshard.ts";
import { rangeDeletionPart } from "../../../../sharding/shard/commands/part.ts";
import { GivenVersions } from "../../../../sharding/shard/replica/given_versions.ts";
import { decodeMachineState } from "../../../../sharding/shard/replica/machine_state.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { EntryKind, noHorizons } from "../../../../storage/mod.ts";
import { oracleOver, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, identity, putText } from "../../../support/sharding/entry_building.ts";
import { ModelEngine } from "../../../support/sharding/model_engine.ts";

/** A shard among several that leads. */
class Shard {
  readonly clock = new SetClock();
  readonly engine = new ModelEngine();
  readonly replica: Replica;
  /** The version that all shards have settled, as the leader knows. */
  settled = 0;

  constructor({ isTarget = false } = {}) {
    const versions = new GivenVersions(oracleOver(this.clock), this.clock, () => this.settled);
    const heldInServing = () => 7;
    this.replica = new Replica({
      engine: this.engine,
      versions,
      retentionMs: 0,
      isTarget,
      heldInServing,
    });
    this.replica.lead(true);
  }

  run(command: Command | StepCommand | Reshard): string {
    const payload = buildEntry({ base: 0 }, [{ command }]);
    this.clock.micros += 2_000_000;
    this.replica.prepareHeader(1)?.select();
    this.replica.sealHeader(payload, 0, 1);
    return this.replica.apply({ index: this.replica.appliedIndex + 1, term: 1, payload })[0]
      .outcome;
  }
}

const cede = (epoch: number) => ({ kind: "reshard", step: "cede", epoch } as const);
const reclaim = (epoch: number) => ({ kind: "reshard", step: "reclaim", epoch } as const);
const put = putText("a", "1");

function copy(number: number, key: string, version = 5): Reshard {
  const entries = [{ key, version, kind: EntryKind.value, value: Uint8Array.of(number) }];
  return { kind: "reshard", step: "copy", number, entries };
}

function complete(number: number, userVersion = 0): Reshard {
  const horizons = { ...noHorizons, userVersion };
  return {
    kind: "reshard",
    step: "complete",
    number,
    horizons,
    abandoned: { after: 1, before: 3 },
  };
}

Deno.test("A shard that has ceded applies no command of a client, and closes no later version", () => {
  const shard = new Shard();
  deepEqual([shard.run(put), shard.run(cede(2))], ["committed", "committed"]);
  const { lastVersion } = shard.replica;
  const rule = { kind: "retention", prefix: "a", rule: undefined } as const;
  deepEqual(
    [shard.run(put), shard.run(rule), shard.run(cede(2))],
    ["blocked", "blocked", "committed"],
  );
  deepEqual([shard.replica.closedVersion, shard.replica.newestVersion], [lastVersion, lastVersion]);
  shard.run(reclaim(3));
  equal(shard.run(put), "committed");
  equal(shard.replica.closedVersion, shard.replica.lastVersion);
});

Deno.test("A late step of an attempt that was given up undoes nothing", () => {
  const shard = new Shard();
  shard.run(reclaim(3));
  deepEqual([shard.run(cede(2)), shard.run(put)], ["condition_failed", "committed"]);
  shard.run(cede(3));
  shard.run(reclaim(3));
  equal(shard.run(put), "blocked");
});

Deno.test("A shard does not cede while a transaction holds a key", () => {
  const shard = new Shard();
  const out = new ByteWriter();
  encodeCommand(out, { kind: "delete_range", range: {}, keyCountMax: 9 }, { valueSizeBytesMax: 9 });
  const name = "n".repeat(16);
  const attempt = { name, requestId: identity(1, 2).id, firstKey: "" };
  const { bytes: part } = rangeDeletionPart(out.copy().subarray(2));
  equal(shard.run({ kind: "prepare", attempt, isPatient: false, part }), "prepared");
  equal(shard.run(cede(2)), "blocked");
  shard.run({ kind: "settle", name, version: 0 });
  equal(shard.run(cede(2)), "committed");
});

Deno.test("A target takes its pieces in order, each once", () => {
  const shard = new Shard({ isTarget: true });
  const pieces = [copy(1, "ka"), copy(1, "kb"), copy(3, "kc"), complete(3), copy(2, "kd", 2 ** 50)];
  deepEqual(pieces.map((piece) => shard.run(piece) === "committed"), [
    true,
    true,
    false,
    false,
    false,
  ]);
  deepEqual(["ka", "kb", "kc", "kd"].map((key) => shard.engine.get(key, 5)?.version), [
    5,
    undefined,
    undefined,
    undefined,
  ]);
});

Deno.test("A target that an attempt has opened takes no piece of the one before, and tells how far it is", () => {
  const shard = new Shard({ isTarget: true });
  const open = (number: number) => ({ kind: "reshard", step: "open", number } as const);
  const place = { after: 0, through: 9, start: "kb" };
  const placeNow = () => decodeMachineState(shard.engine.applied.machine).lifecycle?.place;
  shard.run(open(100));
  deepEqual(placeNow(), { after: 0, through: 0, start: "" });
  shard.run({ ...copy(101, "ka"), place } as Reshard);
  for (const late of [open(200), copy(102, "kb"), complete(103), open(100)]) shard.run(late);
  deepEqual([placeNow(), shard.engine.get("kb", 5)], [place, undefined]);
  deepEqual([shard.run(copy(201, "kb")), placeNow()], ["committed", undefined]);
  shard.run(open(300));
  deepEqual([placeNow(), shard.run(complete(301))], [undefined, "committed"]);
  equal(shard.run(open(400)), "condition_failed");
});

Deno.test("A target closes nothing and drops nothing before it is whole", () => {
  const shard = new Shard({ isTarget: true });
  const { replica } = shard;
  shard.run(copy(1, "ka"));
  shard.run(copy(2, "kb"));
  deepEqual([replica.closedVersion, replica.newestVersion, replica.watermark], [0, 0, 0]);
  shard.run(complete(3, 4));
  deepEqual([replica.closedVersion, replica.watermark], [replica.lastVersion, 4]);
  deepEqual(replica.abandoned, { after: 1, before: 3 });
});

Deno.test("A shard that does not serve on a node keeps what is held in those that do", () => {
  const shard = new Shard({ isTarget: true });
  const { replica } = shard;
  replica.isServing = false;
  shard.run(complete(1, 4));
  shard.run(put);
  shard.run(put);
  equal(replica.watermark, 6);
  replica.lead(false);
  equal(replica.heartbeatPayload(), 7);
});

Deno.test("The last piece lowers no horizon, though its leader knows less than the one before", () => {
  const shard = new Shard({ isTarget: true });
  shard.settled = 900;
  shard.run(copy(1, "ka"));
  shard.settled = 0;
  shard.run(complete(2));
  equal(shard.engine.applied.horizons.requestVersion, 900);
});
