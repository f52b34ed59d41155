/**
 * Links on one node. The leader of the first shard works for them (`work.ts`); the others pass each call on.
 *
 * A cluster that has never had a link has no work, and no timer but a few after an election.
 *
 * @module
 */
import { type Deadline, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";
import type { NodeId } from "../../consensus/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { toShardError } from "../../sharding/shard/model/failures.ts";
import {
  type CallKind,
  type GroupCalls,
  type GroupView,
  jsonKind,
} from "../../sharding/shard/rpc/group_calls.ts";
import { untilStopped } from "../../sharding/shard/model/pause.ts";
import {
  type BarrierOutcome,
  type BarrierRequest,
  type LinkAdmin,
  type LinkCaller,
  type LinkCheck,
  LinkError,
  type LinksView,
  type LinkView,
  type LinkWish,
} from "./link_admin.ts";
import { encodeMessage } from "./message.ts";
import { Orders } from "./orders.ts";
import { type LinkJob, Work, type WorkConfig } from "./work.ts";
import { linkLimitsDefault } from "./limits.ts";

/** The needs of a node that works for links. */
export interface LinksConfig {
  readonly caller: LinkCaller;
  /** Most bytes of change records that are held for a link. */
  readonly logSizeBytesMax: number;
  /** Time for which deletes wait for a cluster that is away. */
  readonly awayMs: number;
}

/** Dependencies of {@linkcode Links}. */
export interface NodeLinksConfig extends Omit<WorkConfig, "signal" | "track"> {
  readonly calls: Pick<GroupCalls, "handle" | "atLeader">;
  readonly holdsData: boolean;
  /** False on a node without a way to other clusters: it begins no work by itself. */
  readonly hasCaller: boolean;
  /** Returns the group of the first shard. */
  first(): GroupView | undefined;
  /** Tells whether this node knows of a link, now or earlier. */
  hasLinks(): boolean;
  /** Returns the peers whose first copy the site awaits, as this node's replica of the first shard has them. */
  firstCopyFrom(): readonly string[] | undefined;
  /** False if its data, or the reports of placed shards, tell of none. */
  mayHaveLinks(): boolean;
  /** On the leader of the first shard: resolves once it has applied all that was acknowledged. */
  catchUp(options: Deadline): Promise<unknown>;
  /** Returns an error while the cluster's role rules out links. */
  refusal(): ShardError | undefined;
}

type Order =
  // A barrier travels as a list, because a leader of release 0.6.0 would take an unknown kind for a resumption.
  | {
    readonly kind: "list";
    readonly barrier?: { readonly name: string; readonly request: BarrierRequest };
  }
  | { readonly kind: "first_copy" }
  | { readonly kind: "put"; readonly name: string; readonly wish: LinkWish }
  | { readonly kind: "pause" | "resume" | "remove" | "check"; readonly name: string };

/** A value, or the parts of a `LinkError`. */
type Outcome = { value?: unknown; error?: Pick<LinkError, "code" | "message" | "reason"> };

/** The defaults, and a caller that reaches nobody. */
export const linksConfigDefault: LinksConfig = {
  caller: {
    call: () =>
      Promise.reject(
        new LinkError("unreachable", "This node cannot make outgoing link connections"),
      ),
  },
  ...linkLimitsDefault,
};

const orderKind = jsonKind<Order, Outcome>("link_order");
const asTheyAre = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };
/** An answer that begins with 0 has the text of the refusal of a message that does not decode. */
const messageKind: CallKind<Uint8Array, Uint8Array> = {
  name: "link_message",
  question: asTheyAre,
  answer: asTheyAre,
};
const lookMs = 1_000;
/** A new leader may apply the first link after its election. */
const lateLookCount = 5;
const answerMsMax = 30_000;
const noLinks: LinksView = { name: undefined, links: [], clusters: [], droppedCount: 0 };

/** See the module. */
export class Links implements LinkAdmin {
  readonly #config: NodeLinksConfig;
  /** The first shard, whichever that is, under an id that no group has. */
  readonly #group: GroupView;
  readonly #observers = new Set<{ readonly roleChanged: () => void }>();
  readonly #pending = new Set<Promise<unknown>>();
  #observed: { readonly group: GroupView | undefined; readonly stop?: () => void } | undefined;
  #working:
    | { readonly work: Work; readonly orders: Orders; readonly ending: AbortController }
    | undefined;
  readonly #task: PeriodicTask;
  #lookCount = 0;

  constructor(config: NodeLinksConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: lookMs,
      run: () => this.#tick(),
    });
    const isLeading = () => this.#isLeading;
    this.#group = {
      groupId: 0,
      get isLeader() {
        return isLeading();
      },
      get leaderId(): NodeId | undefined {
        return config.first()?.leaderId;
      },
      observe: (observer) => {
        this.#observers.add(observer);
        return () => this.#observers.delete(observer);
      },
    };
    config.calls.handle(orderKind, this.#group, (order, options) => this.#obey(order, options));
    config.calls.handle(messageKind, this.#group, (message) => this.#answer(message));
    this.#lookCount = lateLookCount;
  }

  /** Begins or ends the work, as this node leads the first shard or not. */
  look(): void {
    if (this.#reconcile()) this.#task.start();
  }

  /** Returns the background jobs, on the node that works for links. */
  jobs(): readonly LinkJob[] {
    return this.#working?.work.jobs() ?? [];
  }

  #tick(): RunResult {
    this.#lookCount--;
    if (!this.#reconcile()) return "idle";
  }

  /** Returns true if the state must be checked again. */
  #reconcile(): boolean {
    const { first, hasLinks, refusal } = this.#config;
    const group = this.#task.isStopped ? undefined : first();
    if (this.#observed?.group !== group) {
      this.#observed?.stop?.();
      const roleChanged = () => {
        for (const observer of this.#observers) observer.roleChanged();
        this.#lookCount = lateLookCount;
        this.look();
      };
      this.#observed = { group, stop: group?.observe({ roleChanged }) };
    }
    const isWanted = this.#isLeading && refusal() === undefined;
    if (!isWanted) {
      this.#working?.ending.abort();
      this.#working = undefined;
    } else if (this.#config.hasCaller && hasLinks()) this.#begin();
    return !this.#task.isStopped && (hasLinks() || (isWanted && this.#lookCount > 0));
  }

  /** Stops. Resolves once nothing is running, which may need the groups to close. */
  async stop(): Promise<void> {
    this.#task.stop();
    this.look();
    while (this.#pending.size > 0) await Promise.allSettled([...this.#pending]);
  }

  async list(options: Parameters<LinkAdmin["list"]>[0]): Promise<LinksView> {
    if (options.mayBeLate && !this.#config.mayHaveLinks()) return noLinks;
    return await this.#order({ kind: "list" }, options) as LinksView;
  }

  async put(name: string, wish: LinkWish, options: Deadline): Promise<LinkView> {
    return await this.#order({ kind: "put", name, wish }, options) as LinkView;
  }

  async order(name: string, kind: "pause" | "resume" | "remove", options: Deadline) {
    await this.#order({ kind, name }, options);
  }

  async barrier(name: string, request: BarrierRequest, options: Deadline): Promise<BarrierOutcome> {
    const outcome = await this.#order({ kind: "list", barrier: { name, request } }, options);
    if ("lagging" in Object(outcome)) return outcome as BarrierOutcome;
    const message = "Cannot determine the backlog: the first shard's leader runs release 0.6.0";
    throw new ShardError("upgrading", message);
  }

  async firstCopyFrom(options: Deadline): Promise<readonly string[] | undefined> {
    if (this.#config.mark.version < 20) return undefined;
    return await this.#order({ kind: "first_copy" }, options) as readonly string[] | undefined;
  }

  async check(name: string, options: Deadline): Promise<LinkCheck> {
    return await this.#order({ kind: "check", name }, options) as LinkCheck;
  }

  async answer(question: Uint8Array, { signal }: { signal: AbortSignal }): Promise<Uint8Array> {
    const { calls, clock } = this.#config;
    const options = { effect: "read", deadlineMs: clock.monotonicMs() + answerMsMax } as const;
    const call = { kind: messageKind, group: this.#group, question };
    const answer = this.#isLeading
      ? await this.#answer(question, signal)
      : await untilStopped(this.#track(calls.atLeader(call, options)), signal);
    if (answer === undefined) {
      throw new ShardError("stopped", "Cannot serve the request: it has already ended");
    }
    if (answer[0] !== 0) return answer;
    throw new LinkError("invalid", new TextDecoder().decode(answer.subarray(1)), "message");
  }

  get #isLeading(): boolean {
    return !this.#task.isStopped && this.#config.holdsData &&
      this.#config.first()?.isLeader === true;
  }

  async #order(question: Order, { deadlineMs }: Deadline): Promise<unknown> {
    const { kind } = question;
    const isRead = ["list", "first_copy", "check"].includes(kind);
    const effect = isRead ? "read" : kind === "remove" ? "once" : "idempotent";
    const call = { kind: orderKind, group: this.#group, question };
    const { value, error } = await this.#config.calls.atLeader(call, { effect, deadlineMs });
    if (error !== undefined) throw new LinkError(error.code, error.message, error.reason);
    return value;
  }

  async #obey(order: Order, options: Deadline): Promise<Outcome> {
    const { hasLinks, catchUp, refusal } = this.#config;
    if (order.kind === "first_copy") {
      await catchUp(options);
      return { value: this.#config.firstCopyFrom() };
    }
    if (order.kind === "list" && refusal() === undefined && !hasLinks()) {
      await catchUp(options);
    }
    if (order.kind === "list" && !order.barrier && (refusal() !== undefined || !hasLinks())) {
      return { value: noLinks };
    }
    try {
      const value = await this.#run((orders): Promise<unknown> => {
        if (order.kind === "list") {
          const { barrier } = order;
          return barrier
            ? orders.barrier(barrier.name, barrier.request, options)
            : orders.list(options);
        }
        if (order.kind === "put") return orders.put(order.name, order.wish, options);
        if (order.kind === "check") return orders.check(order.name, options);
        return orders.order(order.name, order.kind, options);
      });
      return { value };
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      return { error: { code: error.code, message: error.message, reason: error.reason } };
    }
  }

  async #answer(message: Uint8Array, signal = new AbortController().signal): Promise<Uint8Array> {
    if (this.#config.refusal() !== undefined) {
      const detail = "Cannot link: the peer is a standby";
      return encodeMessage({ refusal: { reason: "standby", detail } });
    }
    try {
      return await this.#run((orders) => orders.answer(message, { signal }));
    } catch (error) {
      if (!(error instanceof LinkError)) throw toShardError(error);
      return new TextEncoder().encode(`\0${error.message}`);
    }
  }

  async #run<Value>(call: (orders: Orders) => Promise<Value>): Promise<Value> {
    const refusal = this.#config.refusal();
    if (refusal !== undefined) throw refusal;
    if (!this.#isLeading) throw new ShardError("no_leader", "Cannot use links: there is no leader");
    try {
      return await this.#track(call(this.#begin()));
    } finally {
      this.look();
    }
  }

  #begin(): Orders {
    if (this.#working === undefined) {
      const ending = new AbortController();
      const track = (work: Promise<void>) => this.#track(work);
      const work = new Work({ ...this.#config, signal: ending.signal, track });
      this.#working = { work, orders: new Orders(work), ending };
    }
    return this.#working.orders;
  }

  #track<Value>(work: Promise<Value>): Promise<Value> {
    this.#pending.add(work);
    return work.finally(() => this.#pending.delete(work));
  }
}
