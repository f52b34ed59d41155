/**
 * The order of a batch's commands on one key.
 *
 * A command starts when the previous one is decided, or earlier if it can follow it into the same _lane_: a queue that
 * keeps their order, such as one leader's log in one term, or one call to the leader.
 *
 * @module
 */
import type { Footprint } from "../commands/footprint.ts";

/** A command among others on its key. */
export interface OrderedCommand {
  /** Settles once the command and all before it are decided. */
  decided: Promise<unknown>;
  /**
   * Set if another log, or a second attempt, decides its place. The log of this node keeps the
   * order of proposals.
   */
  isElsewhere: boolean;
  /** Set if it may be submitted again after a result, so that no command can follow it into a lane. */
  mayRepeat?: boolean;
  /** The error with which later commands fail. Set before `decided` settles. */
  barrier?: Error;
  /** Its latest attempt that has entered a lane. */
  queued?: { readonly lane: object; readonly outcome: Promise<unknown> };
  onQueued?: () => void;
}

/** The position of a command among those on its key. */
export interface KeyOrder {
  readonly own?: OrderedCommand;
  readonly before?: OrderedCommand;
}

/** Starts a command after `before`. `barrierOf` returns the error, if any, that its failure causes in later ones. */
export function appendCommand<Result>(
  before: OrderedCommand | undefined,
  start: (order: KeyOrder) => Promise<Result>,
  barrierOf: (failure: unknown) => Error | undefined,
): { readonly own: OrderedCommand; readonly result: Promise<Result> } {
  // A command can be rejected before the previous one is decided. The next one must still follow all earlier ones.
  const own: OrderedCommand = { decided: settled, isElsewhere: before?.isElsewhere === true };
  const result = start({ own, before });
  const decided = result.catch((failure) => void (own.barrier = barrierOf(failure)));
  own.decided = before === undefined
    ? decided
    : Promise.all([before.decided, decided]).then(() => void (own.barrier ??= before.barrier));
  return { own, result };
}

/** Lets the next command follow this attempt into a lane. */
export function markQueued(own: OrderedCommand, lane: object, outcome: Promise<unknown>): void {
  if (own.mayRepeat === true) return;
  own.queued = { lane, outcome };
  own.onQueued?.();
}

/** Runs one attempt of a command: with `follow` if that accepts the lane of `before`, or else with `start` after it. */
export async function runAfter<Result>(
  before: OrderedCommand,
  { follow, start }: {
    follow(lane: object): Promise<Result> | undefined;
    start(): Promise<Result>;
  },
): Promise<Result> {
  const decided = before.decided.then(() => true, () => true);
  for (let isDecided = false; !isDecided;) {
    const requeued = new Promise<boolean>((resolve) => before.onQueued = () => resolve(false));
    const { queued } = before;
    const following = queued && await isPending(queued.outcome) ? follow(queued.lane) : undefined;
    if (following !== undefined) return await following;
    isDecided = await Promise.race([decided, requeued]);
  }
  if (before.barrier !== undefined) throw before.barrier;
  return await start();
}

/** Returns whether a command writes one key, and depends on nothing else. Only such commands enter lanes. */
export function isSingleKeyWrite(touched: Footprint): boolean {
  const { reads, writes, range, checkedRanges, past } = touched;
  return writes.length === 1 && reads.every((key) => key === writes[0]) &&
    (range ?? checkedRanges ?? past) === undefined;
}

const settled = Promise.resolve();
const pending = Symbol("pending");

/** The log refuses a proposal with a promise that is already rejected. */
function isPending(outcome: Promise<unknown>): Promise<boolean> {
  return Promise.race([outcome, pending]).then((first) => first === pending, () => false);
}
