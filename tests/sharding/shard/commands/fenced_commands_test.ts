import { deepEqual, equal, notEqual } from "node:assert/strict";
import { Applier } from "../../../../sharding/shard/commands/apply.ts";
import { type CommandName, encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { onLease } from "../../../../sharding/shard/commands/lease_mutation.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import { memberDecisionOf } from "../../../../sharding/shard/commands/round.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import type { RequestIdentity } from "../../../../sharding/shard/model/request_memory.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { noHorizons } from "../../../../storage/mod.ts";
import {
  batchOf,
  buildEntry,
  identity,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";

type AnyCommand = Parameters<typeof buildEntry>[1][number]["command"];

/** A shard is fenced by a switchover, or has ceded its keys in a split or merge. */
const barriers = {
  fenced: {
    raise: { kind: "write_fence", id: 5, successor: "http://west" },
    lift: { kind: "write_fence", id: 5, successor: "" },
  },
  ceded: {
    raise: { kind: "reshard", step: "cede", epoch: 0 },
    lift: { kind: "reshard", step: "reclaim", epoch: 1 },
  },
} as const;

/** The expectations do not come from the policies of the commands, which they check. */
interface Row<Name extends CommandName> {
  readonly passes: readonly (keyof typeof barriers)[];
  readonly samples: readonly Extract<AnyCommand, { kind: Name }>[];
}

/** A shard whose key "a" was written at the versions 10 and 20. */
class Shard {
  readonly store = new ModelStore();
  readonly applier = new Applier(this.store, { isShared: true });
  #state: Parameters<Applier["apply"]>[1] = { base: 10, horizons: noHorizons };

  constructor() {
    this.apply(putJson("a", 1));
    this.apply(putJson("a", 2));
  }

  /** Applies one entry, and returns the result of its last command. */
  apply(commands: AnyCommand | AnyCommand[], request?: RequestIdentity): AppliedResult {
    const { base } = this.#state;
    const drafts = [commands].flat().map((command, at, all) => ({
      command,
      request: at === all.length - 1 ? request : undefined,
    }));
    const { results, horizons, lifecycle, following } = this.applier.apply(
      buildEntry({ base }, drafts),
      this.#state,
    );
    this.#state = { base: base + 10, horizons, lifecycle, following };
    const result = results[drafts.length - 1];
    // A batch command reports a barrier by deferring every operation.
    const isDeferred = result.outcome === "batch" && !result.results.some(Boolean);
    return isDeferred ? { outcome: "blocked" } : result;
  }

  /** Returns a copy of its replicated state. */
  contents(): unknown {
    return structuredClone([
      this.store.written,
      { ...this.#state, base: 0 },
      this.applier.locks.size,
    ]);
  }
}

const request = identity(1, 1);
const increment = transaction({ mutations: [{ op: "add", key: "a", operand: 1 }] });
const encoded = new ByteWriter();
encodeCommand(encoded, increment, { valueSizeBytesMax: 100 });
const [{ bytes: part, places }] = cutTransaction(new ByteReader(encoded.copy(), 2), () => 0)
  .values();
const attempt = { name: "attempt".padEnd(16, "."), requestId: request.id, firstKey: "a" };
const round = { round: "round".padEnd(15, "."), anchor: "a" };
const member = { index: 0, request: undefined, part };
const bytes = new Uint8Array(1);

const table: { readonly [Name in CommandName]: Row<Name> } = {
  put: {
    passes: [],
    samples: [{ kind: "put", key: "a", value: { bytes, contentType: "text/plain" } }],
  },
  delete: { passes: [], samples: [{ kind: "delete", key: "a" }] },
  delete_range: {
    passes: [],
    samples: [{ kind: "delete_range", range: { start: "a", end: "b" }, keyCountMax: 9 }],
  },
  transaction: {
    passes: [],
    samples: [
      increment,
      transaction({ mutations: [{ op: "delete", key: "a" }] }),
      transaction({
        mutations: [onLease({ action: "grant", lease: "0".repeat(8), ttlMs: 1_000 })],
      }),
      transaction({ mutations: [onLease({ action: "end", lease: "0".repeat(24) })] }),
    ],
  },
  batch: { passes: [], samples: [batchOf([increment, increment])] },
  revert: { passes: [], samples: [{ kind: "revert", key: "a", toVersion: 10 }] },
  retention: { passes: [], samples: [{ kind: "retention", prefix: "a", rule: undefined }] },
  declare: {
    passes: [],
    samples: [
      {
        kind: "declare",
        declaration: { action: "create_index", prefix: "a", fields: "n", isUnique: false },
      },
      { kind: "declare", declaration: { action: "drop", prefix: "a" } },
    ],
  },
  link: {
    passes: [],
    samples: [{
      kind: "link",
      settingsVersion: 0,
      states: [{ name: "s", before: 0, bytes }],
      changes: [],
    }],
  },
  resolve: { passes: [], samples: [{ kind: "resolve", key: "a", name: "2-1", take: "lost" }] },
  import: {
    passes: [],
    samples: [{ kind: "import", worker: 1, number: 1, from: 0, to: 1, end: "none", writes: [] }],
  },
  prepare: { passes: [], samples: [{ kind: "prepare", attempt, isPatient: false, part }] },
  decide: {
    passes: [],
    samples: [{ kind: "decide", attempt, validUntil: 1_000, others: [], places, part }],
  },
  prepare_round: {
    passes: [],
    samples: [{
      kind: "prepare_round",
      ...round,
      isPatient: false,
      members: [{ ...member, writer: "" }],
    }],
  },
  decide_member: {
    passes: [],
    samples: [{ kind: "decide_member", ...round, ...member, others: [], places }],
  },
  settle: {
    passes: ["fenced", "ceded"],
    samples: [{ kind: "settle", name: attempt.name, version: 35 }],
  },
  settle_round: {
    passes: ["fenced", "ceded"],
    samples: [{ kind: "settle_round", round: round.round, decisions: [] }],
  },
  advance: { passes: ["fenced", "ceded"], samples: [{ kind: "advance", horizons: [] }] },
  reshard: { passes: ["fenced", "ceded"], samples: [barriers.ceded.raise, barriers.ceded.lift] },
  build: {
    passes: ["fenced"],
    samples: [{
      kind: "build",
      indexVersion: 9,
      position: "k",
      start: "k",
      end: "l",
      keyCountMax: 9,
      sizeBytesMax: 99,
    }],
  },
  claim: { passes: ["fenced"], samples: [{ kind: "claim", notes: [] }] },
  rejoin: { passes: ["fenced"], samples: [{ kind: "rejoin", id: 4, version: 30, worker: 1 }] },
  write_fence: { passes: ["fenced"], samples: [{ ...barriers.fenced.raise, id: 6 }] },
};

/** A command with a request identity takes another path through the applier. */
function requestsOf({ kind }: AnyCommand): (RequestIdentity | undefined)[] {
  if (kind === "decide") return [request];
  return ["prepare", "prepare_round", "decide_member"].includes(kind)
    ? [undefined]
    : [undefined, request];
}

for (const barrier of ["fenced", "ceded"] as const) {
  Deno.test(`A ${barrier} shard blocks each kind of write without a trace, and runs its maintenance`, () => {
    const { raise, lift } = barriers[barrier];
    for (const [kind, { passes, samples }] of Object.entries(table)) {
      notEqual(samples.length, 0, kind);
      for (const command of samples) {
        for (const request of requestsOf(command)) {
          const { outcome: usual } = new Shard().apply(command, request);
          notEqual(usual, "blocked", kind);
          const wanted = passes.includes(barrier) ? usual : "blocked";
          equal(
            new Shard().apply([raise, command], request).outcome,
            wanted,
            `${kind} in the same entry`,
          );
          const shard = new Shard();
          shard.apply(raise);
          const before = shard.contents();
          equal(shard.apply(command, request).outcome, wanted, kind);
          if (wanted !== "blocked") continue;
          deepEqual(shard.contents(), before, kind);
          shard.apply(lift);
          equal(shard.apply(command, request).outcome, usual, `${kind} afterwards`);
        }
      }
    }
  });
}

Deno.test("A fence outlasts every command that runs behind it", () => {
  const shard = new Shard();
  shard.apply(barriers.fenced.raise);
  for (const [kind, { passes, samples }] of Object.entries(table)) {
    if (!passes.includes("fenced")) continue;
    equal(shard.apply([...samples, increment]).outcome, "blocked", kind);
  }
});

Deno.test("A fenced shard reports and completes the writes that were decided before", () => {
  const result = new Shard().apply(increment);
  if (result.outcome !== "committed") throw new Error(result.outcome);
  const decisions = [memberDecisionOf(0, { result, version: 35 })];
  for (
    const [prepare, settle] of [
      [table.prepare.samples[0], table.settle.samples[0]],
      [table.prepare_round.samples[0], { ...table.settle_round.samples[0], decisions }],
    ]
  ) {
    const shard = new Shard();
    for (const command of [prepare, barriers.fenced.raise, settle]) shard.apply(command);
    deepEqual(
      [shard.store.get("ka", 100)?.version, shard.applier.locks.size],
      [35, 0],
      settle.kind,
    );
  }
  for (const command of [increment, table.decide.samples[0]]) {
    const shard = new Shard();
    const first = shard.apply(command, request);
    notEqual(first.outcome, "blocked");
    shard.apply(barriers.fenced.raise);
    deepEqual(shard.apply(command, request), "isOwn" in first ? { ...first, isOwn: false } : first);
  }
});
