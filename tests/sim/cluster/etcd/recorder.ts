/**
 * Makes calls to the etcd ports of a simulated cluster, and records them for `history.ts`.
 *
 * @module
 */
import { type ClusterStage, memberOf, sleep } from "../cluster_clients.ts";
import {
  type EtcdHistory,
  type LeaseCall,
  positionOf,
  ttlSeconds,
  type WatchLog,
} from "./history.ts";
import type { Headed, KeyEvent, Txn } from "./model.ts";
import {
  callMs,
  callPort,
  type Failure,
  noResponse,
  openWatch,
  type Reply,
  type UnaryCall,
  type WatchCall,
} from "./port.ts";

interface WatchResponse extends Headed {
  readonly watchId: number;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly events: readonly KeyEvent[];
}

/** A stream of watches. */
export interface WatchStream extends Pick<WatchCall, "ended" | "cancel"> {
  /** Starts a watch, or resumes it after its last event or progress report, as etcd's Go client does. */
  add(watch: WatchLog): void;
  requestProgress(): void;
}

/** After these errors, nothing was written. */
const refusals = /^etcdserver: .*(not found|compacted|no leader|too many requests)$/;
/** The statuses of invalid requests, which the clients never send. */
const invalidCodes: readonly number[] = [3, 11, 12];

/** Each call goes to any node with data. */
export class EtcdRecorder {
  readonly history: EtcdHistory;
  readonly #stage: ClusterStage;

  constructor(stage: ClusterStage, watches: readonly WatchLog[]) {
    this.#stage = stage;
    this.history = { calls: [], inDoubt: [], leaseCalls: [], watches };
  }

  /** Runs a transaction, or the method for its only operation. Returns its revision if it succeeds. */
  async transact(txn: Txn): Promise<number | undefined> {
    const { scheduler, random } = this.#stage;
    const startMs = scheduler.nowMs;
    const isAlone = txn.compare === undefined && txn.success.length === 1;
    const [[field, request]] = Object.entries(isAlone ? txn.success[0] : { requestTxn: txn });
    const name = field.slice("request".length) as "Range" | "Put" | "DeleteRange" | "Txn";
    const isGrpc = (name === "Range" || name === "Put") && random.below(4) > 0;
    const { body, failure } = await this.#call<Headed>({ method: `KV/${name}`, request, isGrpc });
    if (body === undefined) {
      if (!isRefusal(failure)) this.history.inDoubt.push(txn);
      return undefined;
    }
    const { revision } = body.header;
    const response = isAlone
      ? { succeeded: true, responses: [{ [`response${name}`]: body }] }
      : body;
    this.history.calls.push({ txn, revision, response, startMs, endMs: scheduler.nowMs });
    return revision;
  }

  /** Calls the Lease service. */
  async lease(kind: LeaseCall["kind"], id: number): Promise<void> {
    const { scheduler } = this.#stage;
    const startMs = scheduler.nowMs;
    const request = kind === "Grant" ? { ID: id, TTL: ttlSeconds } : { ID: id };
    const { body, failure } = await this.#call<{ TTL: number }>({
      method: `Lease/Lease${kind}`,
      request,
    });
    let wasFound = body &&
      { Grant: false, Revoke: true, KeepAlive: body.TTL > 0, TimeToLive: body.TTL >= 0 }[kind];
    if (failure?.message.endsWith("lease already exists")) wasFound = true;
    if (failure?.message.endsWith("lease not found") && kind === "Revoke") wasFound = false;
    this.history.leaseCalls.push({ id, kind, wasFound, startMs, endMs: scheduler.nowMs });
  }

  /** Opens a stream without watches; undefined if no node is running. */
  openStream(): WatchStream | undefined {
    const { scheduler, random, notes } = this.#stage;
    const { door, clock } = memberOf(this.#stage) ?? {};
    if (door === undefined || clock === undefined) return undefined;
    const added: WatchLog[] = [];
    const open = new Set<WatchLog>();
    const call = openWatch<WatchResponse>(door, (message) => {
      const { header, watchId, events } = message;
      const watch = added[watchId - 1];
      if (message.canceled) {
        open.delete(watch);
        if (message.compactRevision > 0) watch.isCompacted = true;
        else notes.wrongs.push(`etcd: a watch is cancelled: ${JSON.stringify(message)}`);
      } else if (message.created) {
        open.add(watch);
        watch.from ??= header.revision;
      } else {
        const revision = events.at(-1)?.kv.modRevision ?? header.revision;
        for (const { messages } of watchId < 0 ? open : [watch]) {
          messages.push({ events, revision, endMs: scheduler.nowMs });
        }
      }
    }, { requiresLeader: random.below(2) === 0 });
    const send = (request: object): void => clock.whenRunning(() => call.send(request));
    return {
      ended: call.ended,
      cancel: call.cancel,
      add(watch) {
        const startRevision = watch.from === undefined ? 0 : positionOf(watch) + 1;
        send({
          createRequest: {
            ...watch.request,
            startRevision,
            watchId: added.push(watch),
            progressNotify: true,
          },
        });
      },
      requestProgress: () => send({ progressRequest: {} }),
    };
  }

  async #call<Body>(call: UnaryCall): Promise<Reply<Body>> {
    const stage = this.#stage;
    const door = memberOf(stage)?.door;
    if (door === undefined) return noResponse;
    const reply = await Promise.race([
      callPort<Body>(door, call),
      sleep(stage, callMs + 500).then(() => noResponse),
    ]);
    const { failure } = reply;
    if (failure !== undefined && invalidCodes.includes(failure.code) && !isRefusal(failure)) {
      stage.notes.wrongs.push(`etcd: ${JSON.stringify(call)} fails with ${failure.message}`);
    }
    return reply;
  }
}

function isRefusal({ message }: Failure): boolean {
  return refusals.test(message);
}
