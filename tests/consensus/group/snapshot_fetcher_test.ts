import { deepEqual, equal, rejects } from "node:assert/strict";
import { latin1Bytes, latin1Decode, type Logger } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { ConsensusError } from "../../../consensus/errors.ts";
import { PeerCallError } from "../../../consensus/peers/calls.ts";
import type { PeerChannel } from "../../../consensus/peers/channel.ts";
import { SnapshotFetcher, type SnapshotWish } from "../../../consensus/group/snapshot_fetcher.ts";
import { type ServingGroup, SnapshotServer } from "../../../consensus/group/snapshot_server.ts";
import type { SnapshotSink } from "../../../consensus/group/state_machine.ts";
import { hostOf, votersOf } from "./group_fixture.ts";
import type { ManualClock } from "../../support/manual_clock.ts";
import { settle } from "../log_fixture.ts";
import { CallLink } from "./snapshot_fixture.ts";

class Sink implements SnapshotSink {
  readonly parts: string[];
  isAborted = false;
  onWrite: () => void = () => {};

  constructor(count: number) {
    this.parts = Array.from({ length: count }, () => "");
  }
  get received(): number[] {
    return this.parts.map((part) => part.length);
  }
  write(part: number, bytes: Uint8Array): Promise<void> {
    this.onWrite();
    this.parts[part] += latin1Decode(bytes, 0, bytes.length);
    return Promise.resolve();
  }
  install(): Promise<void> {
    return Promise.resolve();
  }
  abort(): Promise<void> {
    this.isAborted = true;
    return Promise.resolve();
  }
}

function open(parts: string[] = ["0123456789", "", "abc"]) {
  const link = new CallLink();
  const channel = link as unknown as PeerChannel;
  const host = hostOf({ snapshotOptions: { chunkSizeBytes: 4, failureCountMax: 4, retryMs: 10 } });
  const state = { index: 70, head: "head", openCount: 0, parts };
  const group: ServingGroup = {
    serve: () => {
      const { index, head } = state;
      const bytes = state.parts.map(latin1Bytes);
      state.openCount++;
      return Promise.resolve({
        index,
        term: 3,
        membership: votersOf(1, 2, 3),
        head: latin1Bytes(head),
        parts: bytes.map((part) => part.length),
        read: (part: number, position: number, sizeBytes: number) =>
          bytes[part].subarray(position, position + sizeBytes),
        release: () => void state.openCount--,
      });
    },
  };
  const server = new SnapshotServer(host, { channel, groups: new Map([[2, group]]) });
  const logged: unknown[] = [];
  const logger: Logger = {
    ...host.logger,
    log: (_level, _event, fields) => void logged.push(fields),
  };
  const fetcher = new SnapshotFetcher({ ...host, logger }, channel);
  const sinks: Sink[] = [];
  const wish: SnapshotWish = {
    groupId: 2,
    source: 1,
    indexMin: 5,
    isWitness: false,
    receive: (head) => {
      equal(latin1Decode(head, 0, head.length), state.head);
      const sink = new Sink(state.parts.length);
      sinks.push(sink);
      return sink;
    },
  };
  const abort = new AbortController();
  return { clock: host.clock, link, state, server, fetcher, sinks, wish, abort, logged };
}

/** Lets the retries of a fetch happen until it is over. */
async function pass<T>(clock: ManualClock, promise: Promise<T>): Promise<T> {
  let isOver = false;
  const mark = () => {
    isOver = true;
  };
  promise.then(mark, mark);
  for (let round = 0; round < 1_000 && !isOver; round++) {
    await settle();
    clock.jump(10);
  }
  return promise;
}

Deno.test("a raft snapshot comes chunk by chunk, and its source is released", async () => {
  const { fetcher, sinks, wish, abort, link, state, server } = open();
  const fetched = await fetcher.fetch(wish, abort.signal);
  deepEqual([fetched.index, fetched.term, fetched.membership], [70, 3, votersOf(1, 2, 3)]);
  deepEqual(sinks[0].parts, ["0123456789", "", "abc"]);
  equal(state.openCount, 1);
  await fetched.release();
  equal(link.calls.filter((kind) => kind === "snapshot_read").length, 4);
  deepEqual([state.openCount, fetcher.fetchedCount, fetcher.fetchedBytes], [0, 1, 13]);
  equal(server.statistics().servedBytes, 13);
  server.close();
});

Deno.test("the source of a raft snapshot stays open during a long installation", async () => {
  const { clock, fetcher, wish, abort, link, state, server } = open();
  const passFiveMinutes = async () => {
    for (let step = 0; step < 30; step++) {
      clock.jump(10_000);
      await settle();
    }
  };
  const fetched = await fetcher.fetch(wish, abort.signal);
  await passFiveMinutes();
  equal(state.openCount, 1);
  await fetched.release();
  await passFiveMinutes();
  deepEqual([state.openCount, link.calls.at(-1)], [0, "snapshot_close"]);
  server.close();
});

Deno.test("calls and answers that are lost are made again, and no byte comes twice", async () => {
  const { clock, fetcher, sinks, wish, abort, link, server } = open();
  let count = 0;
  link.onCall = () => {
    if (++count % 3 === 0) throw new ConsensusError("unreachable", "lost");
  };
  link.onAnswer = (_kind, answer) => {
    if (count % 4 === 0) throw new ConsensusError("outcome_unknown", "lost");
    return answer;
  };
  await pass(clock, fetcher.fetch(wish, abort.signal));
  deepEqual(sinks.map(({ parts }) => parts), [["0123456789", "", "abc"]]);
  server.close();
});

Deno.test("a damaged chunk is fetched again", async () => {
  const { clock, fetcher, sinks, wish, abort, link, server } = open();
  let count = 0;
  link.onAnswer = (kind, answer) => {
    if (kind !== "snapshot_read" || ++count % 2 === 0) return answer;
    const damaged = answer.slice();
    damaged[damaged.length - 1] ^= 1;
    return damaged;
  };
  await pass(clock, fetcher.fetch(wish, abort.signal));
  deepEqual(sinks[0].parts, ["0123456789", "", "abc"]);
  server.close();
});

for (const isSame of [true, false]) {
  const what = isSame ? "goes on where the same is offered" : "begins anew where another is";
  Deno.test(`a transfer that the other side has forgotten is opened again: it ${what}`, async () => {
    const { clock, fetcher, sinks, wish, abort, link, server, state } = open();
    let count = 0;
    link.onCall = (kind) => {
      if (kind !== "snapshot_read" || ++count !== 3) return;
      if (!isSame) Object.assign(state, { index: 80, head: "other", parts: ["new"] });
      throw new PeerCallError("refused", "transfer 1 is not open");
    };
    const fetched = await pass(clock, fetcher.fetch(wish, abort.signal));
    if (isSame) {
      deepEqual([sinks.length, sinks[0].parts], [1, ["0123456789", "", "abc"]]);
      equal(fetcher.fetchedBytes, 13);
    } else {
      deepEqual([sinks.length, sinks[1].parts, fetched.index], [2, ["new"], 80]);
    }
    await fetched.release();
    equal(state.openCount, 0);
    server.close();
  });
}

Deno.test("a node that cannot be reached is given up after some tries, and what came stays", async () => {
  const { clock, fetcher, sinks, wish, abort, link, server } = open();
  let count = 0;
  link.onCall = () => {
    if (++count > 2) throw new ConsensusError("unreachable", "gone");
  };
  const failed = rejects(fetcher.fetch(wish, abort.signal), { code: "unreachable" });
  await pass(clock, failed);
  deepEqual([sinks[0].parts[0], sinks[0].isAborted], ["0123", false]);
  server.close();
});

Deno.test("a source whose own data is damaged is given up at once", async () => {
  const { fetcher, sinks, wish, abort, link, server } = open();
  let count = 0;
  link.onCall = (kind) => {
    if (kind !== "snapshot_read" || ++count < 3) return;
    throw new PeerCallError("corruption", "Cannot read 000001.sst at 4096");
  };
  await rejects(fetcher.fetch(wish, abort.signal), { code: "refused" });
  deepEqual([count, sinks[0].isAborted], [3, false]);
  server.close();
});

Deno.test("malformed answers count as lost ones", async () => {
  const { clock, fetcher, sinks, wish, abort, link, server } = open();
  let count = 0;
  link.onAnswer = (_kind, answer) => ++count < 3 ? answer.subarray(0, count) : answer;
  await pass(clock, fetcher.fetch(wish, abort.signal));
  deepEqual(sinks[0].parts, ["0123456789", "", "abc"]);
  link.onAnswer = () => new Uint8Array(0);
  await pass(clock, rejects(fetcher.fetch(wish, abort.signal), { code: "unreachable" }));
  server.close();
});

Deno.test("a full disk gives it up, and removes what came", async () => {
  const { clock, fetcher, sinks, wish, abort, server } = open();
  const receive = wish.receive;
  const full = () => {
    throw new StorageError("disk_full", "Cannot write: full");
  };
  const other = {
    ...wish,
    receive: (head: Uint8Array) => Object.assign(receive(head), { onWrite: full }),
  };
  await pass(clock, rejects(fetcher.fetch(other, abort.signal), { code: "disk_full" }));
  equal(sinks[0].isAborted, true);
  server.close();
});

Deno.test("a fetch that is called off ends, and what came stays", async () => {
  const { clock, fetcher, sinks, wish, abort, link, server } = open();
  link.onCall = (kind) => {
    if (kind === "snapshot_read") abort.abort(new Error("another leader"));
  };
  await pass(clock, rejects(fetcher.fetch(wish, abort.signal), /another leader/));
  equal(sinks[0].isAborted, false);
  server.close();
});

Deno.test("a fetch that is given up releases its source, before its last chunk or after it", async () => {
  for (const writeCountMax of [1, 4]) {
    const { fetcher, wish, abort, state, server } = open();
    let writeCount = 0;
    const sink = new Sink(state.parts.length);
    sink.onWrite = () => {
      if (++writeCount === writeCountMax) abort.abort();
    };
    const fetching = fetcher.fetch({ ...wish, receive: () => sink }, abort.signal);
    if (writeCountMax === 1) await rejects(fetching, { name: "AbortError" });
    else await (await fetching).release();
    await settle();
    equal(state.openCount, 0);
    server.close();
  }
});

Deno.test("a long fetch of a raft snapshot logs its progress", async () => {
  const { clock, fetcher, wish, abort, server, logged } = open();
  const sink = new Sink(3);
  sink.onWrite = () => clock.jump(6_000);
  await (await fetcher.fetch({ ...wish, receive: () => sink }, abort.signal)).release();
  deepEqual(logged, [8, 13].map((doneBytes) => ({ groupId: 2, doneBytes, totalBytes: 13 })));
  server.close();
});
