/**
 * The interfaces between links and the server: the orders of operators, and the way to other clusters.
 *
 * @module
 */
import { CodedError, type Deadline } from "../../storage/env/mod.ts";

/** Links, as the server uses them. Any node answers. Every call may reject with a `ShardError`. */
export interface LinkAdmin {
  /** With `mayBeLate`, a node whose data tell of no link asks nobody. */
  list(options: Deadline & { readonly mayBeLate?: boolean }): Promise<LinksView>;
  /** Makes a link, or changes address, token, certificate or rate of one that is there. @throws {LinkError} */
  put(name: string, wish: LinkWish, options: Deadline): Promise<LinkView>;
  /** `remove` disregards the backlog. @throws {LinkError} */
  order(name: string, order: "pause" | "resume" | "remove", options: Deadline): Promise<void>;
  /** Waits until the peer has every earlier write. Resolves before the deadline in any case. @throws {LinkError} */
  barrier(name: string, request: BarrierRequest, options: Deadline): Promise<BarrierOutcome>;
  /** Returns the peers whose first copy this site awaits, for a node that has no data to tell it. */
  firstCopyFrom(options: Deadline): Promise<readonly string[] | undefined>;
  /** Compares both sides while they run. It skips keys in transit, so a barrier must come first. @throws {LinkError} */
  check(name: string, options: Deadline): Promise<LinkCheck>;
  /** Answers a message of another cluster. @throws {LinkError} `invalid` if it does not decode. */
  answer(message: Uint8Array, options: { readonly signal: AbortSignal }): Promise<Uint8Array>;
}

/** The way to other clusters. */
export interface LinkCaller {
  /** Gives a message to `answer` of another cluster. @throws {LinkError} `unreachable`, `denied`, `invalid` */
  call(
    peer: LinkPeer,
    message: Uint8Array,
    options: Deadline & { readonly signal: AbortSignal },
  ): Promise<Uint8Array>;
}

/** The address of another cluster. */
export interface LinkPeer {
  readonly url: string;
  readonly token?: string;
  /** Certificates to trust, as PEM. */
  readonly ca?: string;
}

/** Seen from this cluster: `in` only takes, `out` only gives. */
export type LinkDirection = "both" | "in" | "out";

/** A link as an operator asks for it. A new one needs `url`, and the first one `as`. */
export interface LinkWish extends Partial<LinkPeer> {
  /** The name of this cluster. */
  readonly as?: string;
  /** The address at which the operator has reached this cluster. Others name it if it is the home of a key. */
  readonly ownUrl?: string;
  /** All keys by default. */
  readonly prefixes?: readonly string[];
  readonly direction?: LinkDirection;
  /** Bytes a second in each direction; 0 for any. */
  readonly rateBytes?: number;
}

/** What a barrier waits for. */
export interface BarrierRequest {
  /** Continues an earlier barrier, from its outcome. By default, all writes that were acknowledged before the call. */
  readonly upTo?: number;
  /** Also waits until this site has the peer's writes. It skips a direction that the link does not have. */
  readonly isTwoWay?: boolean;
  /** Gives up early on a link that is paused, down or refused. */
  readonly needsRunningLink?: boolean;
}

/** The end of a barrier. */
export interface BarrierOutcome {
  /** The version of this site that it has waited for. */
  readonly upTo: number;
  /** The directions that are not known to be drained. Empty if it has passed. */
  readonly lagging: readonly ("in" | "out")[];
  /** The link, unless the barrier has passed. */
  readonly link?: LinkView;
}

/** All links of this cluster. */
export interface LinksView {
  /** Undefined until it has had a link. */
  readonly name: string | undefined;
  readonly links: readonly LinkView[];
  /** All clusters in the directory, this one too, with their addresses where those are known. Each may be a home. */
  readonly clusters: readonly { readonly name: string; readonly url?: string }[];
  /** Number of lost writes that have had to make room, since the work on links came to its node. */
  readonly droppedCount: number;
}

/** A link and its state. */
export interface LinkView {
  readonly name: string;
  /** Undefined if the other cluster calls this one. */
  readonly url: string | undefined;
  /** The certificates that it trusts, as PEM. Absent without any. */
  readonly ca?: string;
  readonly prefixes: readonly string[];
  readonly direction: LinkDirection;
  readonly rateBytes: number;
  readonly state: "copying" | "running" | "paused" | "down" | "refused";
  /** A stable word such as `restored` or `peer_rolled_back`, and a sentence. */
  readonly reason?: string;
  readonly detail?: string;
  /** The start of the state, as versions have the time. */
  readonly sinceMicros: number;
  /** Age of the oldest write that the peer lacks; 0 if it has all. */
  readonly lagMicros: number;
  /** Estimates. While a copy goes out or is due, all that it has yet to compare. */
  readonly waitingKeyCount: number;
  readonly waitingBytes: number;
  /** This site has all that the peer had at this version of the peer. Absent while it receives nothing, or a copy. */
  readonly receivedUpTo?: number;
  /** Set while this site serves no data, because its first copy from the peer is incomplete. */
  readonly isFirstCopy?: boolean;
  /** One for each direction that copies. `part` is an estimate from 0 to 1. */
  readonly copies: readonly { readonly direction: "in" | "out"; readonly part: number }[];
  /** The peer's clock less ours; undefined until they have spoken. */
  readonly clockAheadMicros: number | undefined;
  /** Number of lost writes under its prefixes. */
  readonly conflictCount: number;
  /** Keys that differed in the last check. Absent if none did. */
  readonly differingCount?: number;
  /** Since the work on links came to its node. */
  readonly counts: {
    readonly sentKeys: number;
    readonly sentBytes: number;
    readonly takenKeys: number;
    readonly takenBytes: number;
    /** Messages that did not decode. */
    readonly badMessages: number;
  };
}

/** The outcome of a comparison. */
export interface LinkCheck {
  readonly keyCount: number;
  readonly differingCount: number;
  /** The first of those that differ. Keys whose writes are on their way do not. */
  readonly differing: readonly string[];
  /** False if only the IDs of writes were compared, because a site runs release 0.6.0. */
  readonly valuesCompared: boolean;
}

/**
 * A failure of links.
 *
 *  - `invalid`, `not_found`, `refused`: of an order or a message. Nothing was changed.
 *  - `unreachable`: the peer has not answered. `denied`: it does not take token or certificate, or has no links.
 */
export class LinkError
  extends CodedError<"invalid" | "not_found" | "refused" | "unreachable" | "denied"> {
  override readonly name = "LinkError";
  /** A stable word; of `invalid` the field. */
  readonly reason: string | undefined;

  constructor(code: LinkError["code"], message: string, reason?: string) {
    super(code, message);
    this.reason = reason;
  }
}
