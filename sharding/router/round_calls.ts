/**
 * Sends contended transactions from the shard of their first key to the shard of their hot key, which runs them in
 * rounds (`round_queue.ts`). The response names the keys that they competed for, so later ones come directly.
 *
 * ```
 * join_round:  varint length, anchor | u8 1 if its checks were read | 16 bytes request id | 16 bytes fingerprint
 *              | checks of claims | command, to the end
 * response:    varint length, anchor | varint count of hot keys, each with its length
 *              | u8 0 result, 1 alone, 2 repeat, 3 doomed, 4 mismatch | 0: result, to the end
 * ```
 *
 * @module
 */
import { ByteReader, writePooled } from "../../storage/env/mod.ts";
import type { RequestIdentity } from "../shard/api/database.ts";
import { noKeys } from "../shard/commands/footprint.ts";
import { partFootprint, partOf } from "../shard/commands/part.ts";
import { type ClaimNote, decodeClaimNotes, encodeClaimNotes } from "../shard/model/claim_plan.ts";
import { asClientResult, decodeResult, encodeResult } from "../shard/model/command_result.ts";
import { ShardError } from "../shard/model/errors.ts";
import { isOutOfTime, isRetryable, resharding, toShardError } from "../shard/model/failures.ts";
import { identitySizeBytes } from "../shard/model/request_memory.ts";
import type { CallKind } from "../shard/rpc/group_calls.ts";
import type { KeyEvents } from "../shard/statistics/key_events.ts";
import { HotKeys } from "./hot_keys.ts";
import type { OutcomesConfig } from "./outcomes.ts";
import { type JoinAnswer, RoundQueue } from "./round_queue.ts";
import type { MemberResult, RoundConfig } from "./rounds.ts";
import { type Plan, planOf, withClaims } from "./transaction_plan.ts";

interface JoinQuestion {
  readonly anchor: string;
  readonly isChecked?: boolean;
  readonly request: RequestIdentity;
  readonly checks: readonly ClaimNote[];
  readonly command: Uint8Array;
}

// On the wire: never renumber.
const forms = ["result", "alone", "repeat", "doomed", "request_mismatch"] as const;

const joinKind: CallKind<JoinQuestion, JoinAnswer> = {
  name: "join_round",
  isGathered: true,
  question: {
    encode: ({ anchor, isChecked, request, checks, command }) =>
      writePooled((out) => {
        out.latin1Prefixed(anchor);
        out.u8(isChecked === true ? 1 : 0);
        out.bytes(request.id);
        out.bytes(request.fingerprint);
        encodeClaimNotes(out, checks);
        out.bytes(command);
      }),
    decode(bytes) {
      const reader = new ByteReader(bytes);
      return {
        anchor: reader.latin1Prefixed(),
        isChecked: reader.u8() === 1,
        request: {
          id: reader.bytes(identitySizeBytes),
          fingerprint: reader.bytes(identitySizeBytes),
        },
        checks: decodeClaimNotes(reader),
        command: reader.bytes(reader.remaining),
      };
    },
  },
  answer: {
    encode: ({ anchor, hotKeys, result }) =>
      writePooled((out) => {
        out.latin1Prefixed(anchor);
        out.list(hotKeys, (out, key) => out.latin1Prefixed(key));
        if (typeof result === "string") return out.u8(forms.indexOf(result));
        if (result.outcome === "request_mismatch") return out.u8(forms.indexOf(result.outcome));
        out.u8(forms.indexOf("result"));
        encodeResult(out, result);
      }),
    decode(bytes) {
      const reader = new ByteReader(bytes);
      const anchor = reader.latin1Prefixed();
      const hotKeys = reader.list(() => reader.latin1Prefixed());
      return { anchor, hotKeys, result: decodeMemberResult(reader) };
    },
  },
};

/** Both ends of the call `join_round`. */
export class RoundCalls {
  readonly #config: RoundConfig & Pick<OutcomesConfig, "calls">;
  readonly #hot: HotKeys;
  readonly #lockWaits: KeyEvents;

  constructor(config: RoundConfig & Pick<OutcomesConfig, "calls">, lockWaits: KeyEvents) {
    this.#lockWaits = lockWaits;
    this.#config = config;
    this.#hot = new HotKeys(config.clock);
  }

  /** Coordinates rounds in the current shards of this node, whenever it leads them. */
  start(): void {
    const layout = this.#config.layout();
    for (const [home, { local }] of layout.shards.entries()) {
      if (local === undefined) continue;
      let queue: RoundQueue | undefined;
      this.#config.calls.handle(joinKind, local.group, async (question, { deadlineMs }) => {
        const { anchor, isChecked = false, request, checks, command } = question;
        if (layout.map.shardOf(anchor) !== home) throw resharding();
        const plan = withClaims(planOf(command, layout, { home, identify: () => request }), checks);
        queue ??= new RoundQueue(this.#config);
        const answer = await queue.join(plan, { anchor, isChecked, deadlineMs });
        this.#lockWaits.record(answer.hotKeys, this.#config.clock.monotonicMs());
        return answer;
      });
    }
  }

  /** Returns whether other transactions have recently competed for a key of this one. */
  isHot({ touched: { reads, writes }, map }: Plan): boolean {
    return !this.#hot.isEmpty && this.#hot.anchorOf([...reads, ...writes], map) !== undefined;
  }

  /** Returns the key whose shard should coordinate a transaction; undefined if no conflict is known. */
  anchorOf(plan: Plan, blockedShard: number | undefined): string | undefined {
    const { map, shards, parts } = plan;
    const keys: string[] = [];
    let blockedKey: string | undefined;
    for (const [shard, { bytes }] of parts) {
      const { reads, writes } = partFootprint(partOf(bytes));
      keys.push(...writes, ...reads);
      if (shard === blockedShard) blockedKey = writes[0] ?? reads[0];
    }
    const isLocked = (key: string) =>
      shards[map.shardOf(key)].local?.replica.locks.isBlocked({ reads: noKeys, writes: [key] });
    return this.#hot.anchorOf(keys, map) ?? keys.find(isLocked) ?? blockedKey;
  }

  /**
   * Has a transaction decided in a round. Returns the failure if another attempt may do better.
   *
   * @throws {ShardError} @throws {ConsensusError} @throws {PeerCallError}
   */
  async join(
    { map, shards, request }: Plan,
    { deadlineMs, ...given }: Omit<JoinQuestion, "request"> & { readonly deadlineMs: number },
  ): Promise<MemberResult | ShardError> {
    const { group } = shards[map.shardOf(given.anchor)];
    const call = { kind: joinKind, group, question: { ...given, request } };
    try {
      const { anchor, hotKeys, result } = await this.#config.calls.atLeaderOnce(call, {
        deadlineMs,
        effect: "idempotent",
      });
      for (const key of hotKeys) this.#hot.note(key, anchor, map);
      return result;
    } catch (error) {
      const isLate = isOutOfTime(error, deadlineMs - this.#config.clock.monotonicMs());
      // The anchor may be in a shard that the transaction does not need.
      if (isRetryable(error) && !isLate) return "alone";
      const failure = toShardError(error);
      if (failure instanceof ShardError && (isLate || failure.code === "contended")) return failure;
      throw error;
    }
  }
}

function decodeMemberResult(reader: ByteReader): MemberResult {
  const form = forms[reader.u8()];
  if (form === "request_mismatch") return { outcome: form };
  if (form !== "result") return form;
  const result = decodeResult(reader);
  return result.outcome === "unclaimed" ? result : asClientResult(result);
}
