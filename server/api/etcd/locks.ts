/**
 * The Lock and Election services. An election is a lock whose holder has a value.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { traits } from "../../requests/exchange/route_traits.ts";
import { pause, ShardError } from "../../node/mod.ts";
import { runCommand } from "../routes/keys/commands.ts";
import { RequestError } from "../../formats/errors.ts";
import { checkKey } from "../../formats/keys.ts";
import { type Call, type Method, smallRequestSizeBytesMax } from "./call.ts";
import { Candidacy, changeKey, putOf } from "./candidacy.ts";
import {
  type Candidate,
  holderOf,
  nextChange,
  queueOf,
  snapshotFor,
  spanOfKey,
} from "./candidates.ts";
import { etcdError } from "./errors.ts";
import type { LeaderMonitor } from "./leader_monitor.ts";
import { grantEtcdLease } from "./leases.ts";
import { keyValueOf, type Snapshot, type Span } from "./snapshot.ts";
import { MessageStream } from "./stream.ts";
import type { StreamLimits } from "./stream_limits.ts";
import type { StreamAccount } from "./stream_memory.ts";
import { checkedKey } from "./validation.ts";
import { isTransient } from "./watcher.ts";

interface CampaignRequest {
  readonly name: Uint8Array;
  readonly lease: bigint;
  /** Absent in a `LockRequest`. */
  readonly value?: Uint8Array;
}

interface LeaderKey {
  readonly name: Uint8Array;
  readonly key: Uint8Array;
  /** The creation of the key. */
  readonly rev: bigint;
  readonly lease: bigint;
}

interface ProclaimRequest {
  readonly leader?: LeaderKey;
  readonly value: Uint8Array;
}

/** As in etcd, a call without a lease gets one that nobody renews. */
const implicitTtlMs = 60_000;
const retryMs = 200;

const writing = { traits: traits.dataWrite, workload: "transaction", needs: "all" } as const;

/** Returns the methods of both services. */
export function lockMethods(monitor: LeaderMonitor, limits: StreamLimits): readonly Method[] {
  return [{
    ...writing,
    name: "v3lockpb.Lock/Lock",
    paths: ["lock/lock"],
    lifetime: "wait",
    async handle(call) {
      const request = await call.read<CampaignRequest>("LockRequest");
      const { header, leader: { key } } = await campaign(call, request, monitor);
      return call.answer("LockResponse", { header, key });
    },
  }, {
    ...writing,
    name: "v3lockpb.Lock/Unlock",
    paths: ["lock/unlock"],
    needs: "some",
    async handle(call) {
      const key = checkedKey((await call.read<Pick<LeaderKey, "key">>("UnlockRequest")).key);
      const { version } = await runCommand(call.exchange, { kind: "delete", key });
      return call.answer("HeaderResponse", { header: call.headers.of(version) });
    },
  }, {
    ...writing,
    name: "v3electionpb.Election/Campaign",
    paths: ["election/campaign"],
    lifetime: "wait",
    async handle(call) {
      const request = await call.read<CampaignRequest>("CampaignRequest", sizeBytesMaxOf(call));
      return call.answer("CampaignResponse", await campaign(call, request, monitor));
    },
  }, {
    ...writing,
    name: "v3electionpb.Election/Proclaim",
    paths: ["election/proclaim"],
    handle: proclaim,
  }, {
    ...writing,
    name: "v3electionpb.Election/Resign",
    paths: ["election/resign"],
    async handle(call) {
      const { leader } = await call.read<Pick<ProclaimRequest, "leader">>("ResignRequest");
      const { key, ifCreatedAt } = checkedLeader(call, leader);
      const { revision } = await changeKey(call.exchange, { op: "delete", key }, { ifCreatedAt });
      return call.answer("HeaderResponse", { header: call.headers.of(revision) });
    },
  }, {
    name: "v3electionpb.Election/Leader",
    paths: ["election/leader"],
    traits: traits.dataRead,
    workload: "scan",
    needs: "all",
    async handle(call) {
      const { name } = await call.read<Pick<LeaderKey, "name">>("LeaderRequest");
      const queue = checkedQueue(call, name);
      using snapshot = await snapshotFor(call.exchange);
      const holder = await holderOf(snapshot, queue);
      const entry = holder && await snapshot.get(holder.key);
      if (entry === undefined) throw etcdError("noneElected");
      const kv = keyValueOf(entry.key, entry);
      return call.answer("LeaderResponse", { header: call.headers.of(snapshot.version), kv });
    },
  }, {
    name: "v3electionpb.Election/Observe",
    paths: ["election/observe"],
    traits: traits.dataRead,
    needs: "all",
    lifetime: "stream",
    handle: (call) => new Observer(call, limits).open(monitor),
  }];
}

/** One Observe call. It sends every value of every holder, unless it falls behind the retained history. */
class Observer {
  readonly #call: Call;
  readonly #stream: MessageStream;
  readonly #account: StreamAccount;
  #sent: Candidate | undefined;

  constructor(call: Call, limits: StreamLimits) {
    this.#call = call;
    this.#stream = new MessageStream(call, "watch");
    this.#account = limits.admit(call, this.#stream, "watches");
  }

  open(monitor: LeaderMonitor): Response {
    const stream = this.#stream;
    let queue: Span | undefined;
    monitor.guard(this.#call, "all", stream);
    return stream.open<Pick<LeaderKey, "name">>("LeaderRequest", ({ name }) => {
      if (queue === undefined) stream.run(this.#follow(queue = checkedQueue(this.#call, name)));
      return Promise.resolve();
    }, () => {
      if (queue === undefined) {
        stream.fail(new RequestError("invalid_request", "Expected a request"));
      }
    });
  }

  async #follow(queue: Span): Promise<void> {
    const { exchange } = this.#call;
    const { ended: signal } = this.#stream;
    for (let version: number | undefined; !signal.aborted;) {
      try {
        const from = await this.#report(queue, version);
        const span = this.#sent === undefined ? queue : spanOfKey(this.#sent.key);
        version = await nextChange(exchange, [span], { from, signal });
      } catch (error) {
        if (error instanceof ShardError && error.code === "version_vacuumed") version = undefined;
        else if (!isTransient(error)) throw error;
        await pause(retryMs, { clock: exchange.context.clock, signal });
      }
    }
  }

  /** Sends the holder at a version, if it has changed. Returns the version. */
  async #report(queue: Span, version: number | undefined): Promise<number> {
    using snapshot = await snapshotFor(this.#call.exchange, version);
    const holder = await holderOf(snapshot, queue);
    if (
      holder !== undefined &&
      (holder.key !== this.#sent?.key || holder.version !== this.#sent.version)
    ) {
      for (let sizeBytes = 1; sizeBytes > 0; sizeBytes = await this.#trySend(snapshot, holder)) {
        await this.#account.sendable(sizeBytes);
      }
    }
    this.#sent = holder;
    return snapshot.version;
  }

  /** Returns 0, or the size of a response that must wait for memory. It is read again then. */
  async #trySend(snapshot: Snapshot, { key }: Candidate): Promise<number> {
    const entry = await snapshot.get(key);
    if (entry === undefined || this.#stream.ended.aborted) return 0;
    const sizeBytes = key.length + entry.bytes.length;
    if (!this.#account.admit(sizeBytes)) return sizeBytes;
    const header = this.#call.headers.of(snapshot.version);
    this.#stream.send("LeaderResponse", { header, kv: keyValueOf(key, entry) });
    return 0;
  }
}

async function campaign(
  call: Call,
  { name, lease: given, value: bytes = new Uint8Array(0) }: CampaignRequest,
  monitor: LeaderMonitor,
): Promise<{ header: object; leader: LeaderKey }> {
  const { exchange } = call;
  const queue = checkedQueue(call, name);
  if (given === 0n) exchange.caller.rights.checkRange("write", queue);
  const lease = given || await grantEtcdLease(exchange, { ttlMs: implicitTtlMs });
  const key = checkKey(queue.start + lease.toString(16));
  const put = await putOf(exchange, { key, bytes, lease });
  const { createdAt, revision } = await new Candidacy(call, queue).run(put, monitor);
  const leader = { name, key: latin1Bytes(key), rev: BigInt(createdAt), lease };
  return { header: call.headers.of(revision), leader };
}

async function proclaim(call: Call): Promise<Response> {
  const { exchange } = call;
  const { leader, value: bytes } = await call.read<ProclaimRequest>(
    "ProclaimRequest",
    sizeBytesMaxOf(call),
  );
  const { key, ifCreatedAt } = checkedLeader(call, leader);
  const lease = leader?.lease || await grantEtcdLease(exchange, { ttlMs: implicitTtlMs });
  const put = await putOf(exchange, { key, bytes, lease });
  const { isApplied, revision } = await changeKey(exchange, put, { ifCreatedAt });
  if (!isApplied) throw etcdError("notElected");
  return call.answer("HeaderResponse", { header: call.headers.of(revision) });
}

/** Returns the keys of a name, all of which the caller may read. @throws {RequestError} */
function checkedQueue({ exchange }: Call, name: Uint8Array): Span {
  const queue = queueOf(name);
  checkKey(queue.start);
  exchange.touched = queue;
  exchange.caller.rights.checkRange("read", queue);
  return queue;
}

/** @throws {RequestError} */
function checkedLeader(
  { exchange }: Call,
  leader?: LeaderKey,
): { key: string; ifCreatedAt: bigint } {
  if (leader === undefined) throw etcdError("missingLeaderKey");
  const key = checkedKey(leader.key);
  exchange.touched = [key];
  exchange.caller.rights.checkKey("write", key);
  return { key, ifCreatedAt: leader.rev };
}

function sizeBytesMaxOf({ exchange }: Call): number {
  return exchange.context.config.valueSizeBytesMax + smallRequestSizeBytesMax;
}
