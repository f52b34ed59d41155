import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/errors.ts";
import { GroupPersistence } from "../../../consensus/group/persistence.ts";
import type { LogRecord } from "../../../consensus/log/record.ts";
import type { Message } from "../../../consensus/raft/message.ts";
import type { Ready } from "../../../consensus/raft/ready.ts";
import type { EntryId } from "../../../consensus/raft/types.ts";
import { groupOf, type GroupStandIn } from "./group_fixture.ts";
import { settle } from "../log_fixture.ts";

/** A log whose appends end when the test says so. */
class GatedLog {
  readonly appends: string[] = [];
  readonly #gates: { resolve(): void; reject(error: unknown): void }[] = [];
  readonly payloadSizeBytesMax = 1_000;

  append(records: readonly LogRecord[]): Promise<void> {
    this.appends.push(records.map(nameOf).join(" "));
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#gates.push({ resolve, reject });
    return promise;
  }

  storedLog(): { hardState: undefined } {
    return { hardState: undefined };
  }

  async finish(error?: unknown): Promise<void> {
    const gate = this.#gates.shift();
    if (error === undefined) gate?.resolve();
    else gate?.reject(error);
    await settle();
  }
}

function nameOf(record: LogRecord): string {
  if (record.kind === "entry") return `${record.index}(${record.term})`;
  if (record.kind === "hardState") {
    return `term ${record.hardState.term}/${record.hardState.commit}`;
  }
  return record.kind;
}

/** @param state The core's answer to a refusal. */
function open(state = { role: "leader", refused: [] as EntryId[] }) {
  const log = new GatedLog();
  const told: string[] = [];
  const node = {
    role: state.role,
    step: (message: Message) => void told.push(`to ${message.to}`),
    appendRefused: () => state.refused,
  };
  const options = { entrySizeBytesMax: 200, retryMs: 100 };
  const group: GroupStandIn = groupOf({ node, log, options });
  group.isLeading = true;
  group.send = ({ to }) => void told.push(`to ${to}`);
  const persistence = new GroupPersistence(group, {
    refused: (index, error) => told.push(`${index} refused: ${(error as ConsensusError).code}`),
  });
  return { log, group, clock: group.clock, persistence, told };
}

function ready(
  entries: readonly [index: number, term: number][],
  to: number,
  hardState?: { term: number; commit: number },
  sizeBytes = 10,
): Ready {
  return {
    role: undefined,
    membership: undefined,
    hardState: hardState === undefined ? undefined : { ...hardState, vote: 1 },
    entries: entries.map(([index, term]) => ({
      index,
      term,
      kind: "command",
      payload: new Uint8Array(sizeBytes),
    })),
    messages: [],
    messagesAfterPersist: [{ to, from: 1, term: 1 } as Message],
    commitIndex: 0,
    reads: [],
    offer: undefined,
    loads: [],
  };
}

Deno.test("records that come during an append share the next one", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([[1, 1]], 1, { term: 1, commit: 0 }));
  persistence.push(ready([[2, 1]], 2));
  persistence.push(ready([[3, 1]], 3));
  deepEqual(log.appends, ["term 1/0 1(1)"]);
  await log.finish();
  deepEqual([log.appends.at(-1), told], ["2(1) 3(1)", ["to 1"]]);
  await log.finish();
  deepEqual(told, ["to 1", "to 2", "to 3"]);
});

Deno.test("no message leaves before the records in front of it are durable", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([], 1));
  deepEqual(told, ["to 1"]);
  persistence.push(ready([[1, 1]], 2, { term: 1, commit: 0 }));
  persistence.push(ready([], 3));
  await settle();
  deepEqual(told, ["to 1"]);
  await log.finish();
  deepEqual(told, ["to 1", "to 2", "to 3"]);
  equal(log.appends.length, 1);
});

Deno.test("a new term and a vote are durable before a message names them", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([], 1, { term: 2, commit: 0 }));
  await settle();
  deepEqual([log.appends, told], [["term 2/0"], []]);
  await log.finish();
  deepEqual(told, ["to 1"]);
});

Deno.test("a refused append drops the records behind it: the log has no gap", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([[1, 1]], 1));
  persistence.push(ready([[2, 1]], 2));
  await log.finish(new ConsensusError("disk_full", "full"));
  deepEqual([log.appends, told, persistence.failure?.code], [["1(1)"], [], "disk_full"]);
  persistence.push(ready([[1, 1]], 3));
  await log.finish();
  deepEqual([told, persistence.failure], [["to 3"], undefined]);
});

Deno.test("a leader that leads on after a refusal rejects its proposals, and another one does not", async () => {
  for (const role of ["leader", "follower"]) {
    const { log, persistence, told } = open({ role, refused: [{ index: 7, term: 1 }] });
    persistence.push(ready([[7, 1]], 1));
    await log.finish(new ConsensusError("disk_full", "full"));
    deepEqual(told, role === "leader" ? ["7 refused: disk_full"] : []);
  }
});

Deno.test("after a refusal a hard state alone waits a while, and goes with entries at once", async () => {
  const { log, clock, persistence } = open();
  persistence.push(ready([], 1, { term: 2, commit: 0 }));
  await log.finish(new ConsensusError("disk_full", "full"));
  persistence.push(ready([], 1, { term: 2, commit: 0 }));
  equal(log.appends.length, 1);
  clock.jump(100);
  equal(log.appends.length, 2);
  await log.finish(new ConsensusError("disk_full", "full"));
  persistence.push(ready([], 1, { term: 2, commit: 0 }));
  persistence.push(ready([[1, 2]], 1));
  equal(log.appends.at(-1), "term 2/0 1(2)");
  await log.finish();
  persistence.stop();
  equal(clock.timerCount, 0);
});

Deno.test("the commit index is written with entries only", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([[1, 1], [2, 1]], 1, { term: 1, commit: 0 }));
  equal(log.appends.at(-1), "term 1/0 1(1) 2(1)");
  await log.finish();
  persistence.push(ready([], 2, { term: 1, commit: 2 }));
  deepEqual([log.appends.length, told], [1, ["to 1", "to 2"]]);
  persistence.push(ready([[3, 1]], 3, { term: 1, commit: 2 }));
  equal(log.appends.at(-1), "term 1/2 3(1)");
});

Deno.test("an append takes no more than a segment does, and its messages leave with the last", async () => {
  const { log, persistence, told } = open();
  persistence.push(ready([[1, 1], [2, 1], [3, 1]], 1, { term: 1, commit: 0 }, 120));
  deepEqual(log.appends, ["term 1/0 1(1)"]);
  await log.finish();
  deepEqual([log.appends.at(-1), told], ["2(1)", []]);
  await log.finish();
  await log.finish();
  deepEqual([log.appends.length, told], [3, ["to 1"]]);
});

Deno.test("store() resolves once its record is durable, in its turn", async () => {
  const { log, persistence } = open();
  persistence.push(ready([[1, 1]], 1));
  const membership = { voters: [1], votersOutgoing: [], learners: [], witnesses: [] };
  let isStored = false;
  const stored = persistence.store({ kind: "base", groupId: 2, index: 9, term: 1, membership })
    .then(() => isStored = true);
  await log.finish();
  deepEqual([log.appends, isStored], [["1(1)", "base"], false]);
  await log.finish();
  await stored;
  const refused = persistence.store({ kind: "base", groupId: 2, index: 12, term: 1, membership });
  await Promise.all([
    rejects(refused, { code: "disk_full" }),
    log.finish(new ConsensusError("disk_full", "full")),
  ]);
});

Deno.test("store() rejects once the group is closed", async () => {
  const { persistence } = open();
  const hardState = { term: 1, vote: 1, commit: 0 };
  const record = { kind: "hardState", groupId: 2, hardState } as const;
  persistence.push(ready([[1, 1]], 1));
  const waiting = persistence.store(record);
  persistence.stop();
  await rejects(waiting, { code: "stopped" });
  await rejects(persistence.store(record), { code: "stopped" });
});

Deno.test("a failed log gets no more records, and the failure is passed on once", async () => {
  const { log, group, persistence, told } = open();
  group.stop = (cause) => {
    told.push(String(cause));
    persistence.stop();
  };
  persistence.push(ready([[1, 1]], 1));
  await log.finish(new ConsensusError("outcome_unknown", "sync failed"));
  persistence.push(ready([[2, 1]], 2));
  deepEqual([log.appends.length, told], [1, ["ConsensusError: sync failed"]]);
  deepEqual(group.crashes, [], "the log has reported it");
});

Deno.test("whenIdle() waits for the append in progress", async () => {
  const { log, persistence } = open();
  persistence.push(ready([[1, 1]], 1));
  let isIdle = false;
  const idle = persistence.whenIdle().then(() => isIdle = true);
  await settle();
  equal(isIdle, false);
  await log.finish();
  await idle;
});
