/**
 * The time that a cluster goes by. Versions, and with them every ttl and every retention, are made of it.
 *
 * Wall clocks jump: somebody sets them, or a machine starts with a wrong one. The time of the cluster does
 * not. It runs on from moment to moment, and is drawn towards what a majority of the voters' clocks say:
 *
 * ```
 * steady time    = own wall clock without its jumps
 * agreed time    = the lower median of the clocks of all voters that are heard, if they are a majority
 * cluster time   follows the agreed time while they differ by the bound at most
 *                beyond that runs by a hundredth faster or slower, until they meet
 *                leaps ahead once a majority has stayed ahead for an hour
 * ```
 *
 * A node that starts has no time yet: it runs on from the last version that it knows, and takes the time of
 * the others as soon as it hears one. If they have none either, it leaps to the agreed time. So a long stop of
 * all nodes counts as time that has passed. A lone node has only its own clock to ask.
 *
 * A node that was suspended has lost time. It takes the time of the others, if a majority is far ahead.
 *
 * Nodes tell each other their clocks and their times in the answers to pings. As in NTP, the other's clock was
 * read at some moment between question and answer. This gives an interval; within it, clocks count as equal.
 *
 * A clock that is further from the agreed time than the bound is **off**, if a majority agrees. Its node
 * does not lead while another can (`raft/election.ts`, and `ClusterKeeper` in `sharding/cluster`). That keeps times right for
 * users; ttls and history are safe whoever leads, since every leader uses the time of the cluster.
 *
 * Invariants:
 *
 *  1. No wall clock by itself moves the time of a cluster with three voters or more.
 *  2. The time never stands still for longer than the bound.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import type { PeerChannel, ToldClocks } from "./channel.ts";
import { slewRate } from "./time_offsets.ts";

/** Dependencies and options of a {@linkcode ClusterTime}. */
export interface ClusterTimeConfig {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly channel: Pick<PeerChannel, "useClocks" | "onPeer" | "ping">;
  /** Largest distance between a good clock and the agreed time. */
  readonly offsetMsMax: number;
}

/** Judgement on the clock of a node. */
export type ClockState =
  | "good"
  /** A majority says something else. */
  | "off"
  /** No majority agrees. */
  | "disputed"
  /** The clock has jumped, or was wrong, and the time of the cluster has not met it yet. */
  | "apart";

/** Clocks of the cluster as one node sees them, for metrics and operators. */
export interface ClockView {
  readonly state: ClockState;
  /** Distance of the own wall clock from the agreed time; positive if it is ahead. */
  readonly offsetMs: number;
  /** Distance of the cluster's time from the agreed time; positive if it is ahead. */
  readonly timeOffsetMs: number;
  /** The problem as text; undefined if there is none. */
  readonly problem: string | undefined;
}

/** Clocks that another node has told, in microseconds by which they are ahead of the steady time here. */
interface Offset {
  /** Its clock lies between these two. */
  readonly least: number;
  readonly most: number;
  /** Its time of the cluster is this at least; undefined if it has none yet. */
  readonly time: number | undefined;
}

const lookMs = 1_000;
/** The wall clock has jumped if it moved by so much more or less than the monotonic clock. */
const jumpMicrosMin = 100_000;
/** The monotonic clock may be wrong by this part. */
const rateErrorMax = 0.5;
const believedAfterMs = 3_600_000;

/** The time of the cluster on one node. */
export class ClusterTime {
  readonly #config: ClusterTimeConfig;
  readonly #boundMicros: number;
  readonly #offsets = new Map<NodeId, Offset>();
  #voters: () => readonly NodeId[] = () => [];
  #timer: Timer | undefined;
  #wallMicros: number;
  #monotonicMs: number;
  /** Sum of the jumps of the own wall clock: it is ahead of the steady time by this. */
  #jumpedMicros = 0;
  /** The agreed time is ahead of the steady time by this; undefined without a majority. */
  #agreed: number | undefined;
  /** The cluster's time is ahead of the steady time by this; undefined before anything is known. */
  #ahead: number | undefined;
  /** The time was set by the clocks once. */
  #isSet = false;
  /** The clocks of a majority were compared once. */
  #hasAgreed = false;
  /** The time was first taken from a response, and may be behind by as much as that took to arrive. */
  #startErrorMicros = 0;
  #changed: (view: ClockView) => void = () => {};
  #looked: () => void = () => {};
  #toldState: ClockState = "good";
  #isOff = false;
  #isDisputed = false;
  #steeredAtMs: number;
  /** Since when the agreed time is too far ahead to be followed. */
  #leftBehindSinceMs = Infinity;

  constructor(config: ClusterTimeConfig) {
    const { clock, channel, offsetMsMax } = config;
    this.#config = config;
    this.#boundMicros = offsetMsMax * 1_000;
    this.#wallMicros = clock.wallMicros();
    this.#monotonicMs = clock.monotonicMs();
    this.#steeredAtMs = this.#monotonicMs;
    channel.useClocks({
      tell: () => {
        const steady = this.#steadyMicros();
        const timeMicros = this.#isSet && this.#ahead !== undefined ? steady + this.#ahead : 0;
        return { wallMicros: this.#wallMicros, timeMicros };
      },
      heard: (nodeId, told, sentMs) => this.#heard(nodeId, told, sentMs),
    });
    channel.onPeer({
      up: (nodeId) => channel.ping(nodeId),
      down: (nodeId) => this.#offsets.delete(nodeId),
    });
  }

  /** Begins to follow the clocks. Before, the time runs on from the last known version. */
  start(voters: () => readonly NodeId[]): void {
    this.#voters = voters;
    this.#look();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Returns the time in microseconds since the Unix epoch. */
  wallMicros(): number {
    const wallMicros = this.#config.clock.wallMicros();
    const sinceMicros = wallMicros - this.#wallMicros;
    // Every request calls this. Checking for a jump once per millisecond saves a clock read.
    const steady = sinceMicros >= 0 && sinceMicros < 1_000
      ? wallMicros - this.#jumpedMicros
      : this.#steadyMicros();
    return steady + (this.#ahead ?? this.#jumpedMicros);
  }

  /** Returns the time; undefined while it may still leap over the time for which this node was stopped. */
  synchronizedMicros(): number | undefined {
    if (this.#hasAgreed) return this.wallMicros();
    if (this.#timer !== undefined) return undefined;
    // Only a lone voter leads before `start`, which will leap to its clock.
    return Math.max(this.wallMicros(), this.#config.clock.wallMicros());
  }

  /** Returns the time that the clocks of most voters show; undefined if too few are heard. */
  agreedMicros(): number | undefined {
    const steady = this.#steadyMicros();
    return this.#agreed === undefined ? undefined : steady + this.#agreed;
  }

  /** Takes a time that the cluster has reached at least: it runs on from there. */
  reached(micros: number): void {
    const ahead = micros - this.#steadyMicros();
    if (this.#ahead === undefined || ahead > this.#ahead) this.#ahead = ahead;
  }

  /** False until the clocks or another node have set the time. */
  get isSet(): boolean {
    return this.#isSet;
  }

  /** Calls `looked` after each comparison of the clocks, once a second. */
  onLook(looked: () => void): void {
    this.#looked = looked;
  }

  /** True if a majority says that this node's clock is off. */
  get isOff(): boolean {
    return this.#isOff;
  }

  /** Returns false if the clock of a node is off. */
  isSound(nodeId: NodeId): boolean {
    if (nodeId === this.#config.nodeId) return !this.#isOff;
    const offset = this.#offsets.get(nodeId);
    if (offset === undefined || this.#agreed === undefined || this.#isDisputed) return true;
    return distance(offset, this.#agreed) <= this.#boundMicros;
  }

  view(): ClockView {
    const agreed = this.#agreed ?? this.#jumpedMicros;
    const offsetMs = (this.#jumpedMicros - agreed) / 1_000;
    // Before the clocks have set it, the time is that of the last known version, however old.
    const ahead = this.#isSet ? this.#ahead ?? agreed : agreed;
    const timeOffsetMs = (ahead - agreed) / 1_000;
    const errorMicros = timeOffsetMs < 0 ? this.#startErrorMicros : 0;
    const isApart = Math.abs(timeOffsetMs) * 1_000 > this.#boundMicros + errorMicros;
    const state = this.#isOff ? "off" : this.#isDisputed ? "disputed" : isApart ? "apart" : "good";
    return { state, offsetMs, timeOffsetMs, problem: problemOf(state, { offsetMs, timeOffsetMs }) };
  }

  /** Has somebody told of a problem that there is, and of each change of the judgement on this clock. */
  observe(changed: (view: ClockView) => void): void {
    this.#changed = changed;
    if (this.#toldState !== "good") changed(this.view());
  }

  #look(): void {
    this.#timer = this.#config.clock.setTimer(lookMs, () => this.#look());
    this.#steadyMicros();
    this.#ask();
    this.#steer();
    this.#looked();
    const view = this.view();
    if (view.state === this.#toldState) return;
    this.#toldState = view.state;
    this.#changed(view);
  }

  #ask(): void {
    const { nodeId: ownId, channel } = this.#config;
    for (const nodeId of this.#voters()) if (nodeId !== ownId) channel.ping(nodeId);
  }

  /** Returns the wall clock's time without its jumps. */
  #steadyMicros(): number {
    const { clock } = this.#config;
    const wallMicros = clock.wallMicros();
    const monotonicMs = clock.monotonicMs();
    const passedMicros = (monotonicMs - this.#monotonicMs) * 1_000;
    const jumpMicros = Math.round(wallMicros - this.#wallMicros - passedMicros);
    this.#wallMicros = wallMicros;
    this.#monotonicMs = monotonicMs;
    if (Math.abs(jumpMicros) > jumpMicrosMin + passedMicros * rateErrorMax) {
      this.#jumpedMicros += jumpMicros;
      // Either this clock was set, or the machine was suspended: only the others can tell.
      this.#offsets.clear();
      this.#ask();
      this.#steer();
    }
    return wallMicros - this.#jumpedMicros;
  }

  /** Takes the clocks of another node, which it has read after `sentMs`. */
  #heard(nodeId: NodeId, { wallMicros, timeMicros }: ToldClocks, sentMs: number): void {
    const steady = this.#steadyMicros();
    const wayMicros = Math.ceil(Math.max(0, this.#monotonicMs - sentMs) * 1_000);
    const told = { least: wallMicros - steady, most: wallMicros - steady + wayMicros };
    const known = this.#offsets.get(nodeId);
    const least = Math.max(told.least, known?.least ?? -Infinity);
    const most = Math.min(told.most, known?.most ?? Infinity);
    const time = timeMicros === 0 ? undefined : timeMicros - steady;
    // An answer that contradicts earlier ones replaces them: the other clock was set.
    const offset = { ...(least <= most ? { least, most } : told), time };
    this.#offsets.set(nodeId, offset);
    if (!this.#isSet && time !== undefined) this.#startErrorMicros = wayMicros;
    // Steering sorts the clocks of all voters. For every response, that would be quadratic work.
    if (known !== undefined && this.#isConfirmation(offset, known)) {
      this.#steeredAtMs = this.#monotonicMs;
    } else this.#steer();
  }

  /** Returns whether the time is settled, and a response can move neither it nor the agreed time. */
  #isConfirmation(offset: Offset, known: Offset): boolean {
    const ahead = this.#ahead;
    return this.#isSet && ahead !== undefined && ahead === this.#agreed &&
      offset.time !== undefined && known.time !== undefined &&
      offset.time - ahead <= this.#boundMicros &&
      nearest(offset, this.#jumpedMicros) === nearest(known, this.#jumpedMicros);
  }

  /** Finds the agreed time, and draws the cluster's time towards it. */
  #steer(): void {
    this.#agree();
    this.#catchUp();
    const nowMs = this.#monotonicMs;
    const passedMicros = (nowMs - this.#steeredAtMs) * 1_000;
    this.#steeredAtMs = nowMs;
    const agreed = this.#agreed;
    if (agreed === undefined) return;
    this.#hasAgreed = true;
    const gap = agreed - (this.#ahead ?? agreed);
    if (gap <= this.#boundMicros || this.#isDisputed) this.#leftBehindSinceMs = Infinity;
    else if (this.#leftBehindSinceMs === Infinity) this.#leftBehindSinceMs = nowMs;
    // A time that was taken from a slow response is behind, and keys that are written by it would expire early.
    const isBelieved = !this.#isSet || gap <= this.#boundMicros + this.#startErrorMicros ||
      nowMs - this.#leftBehindSinceMs >= believedAfterMs;
    // A clock that is far behind may be the first one heard after a stop of all nodes.
    if (!this.#isDisputed) this.#isSet = true;
    if (Math.abs(gap) <= this.#boundMicros || (gap > 0 && isBelieved)) {
      this.#ahead = agreed;
      this.#startErrorMicros = 0;
      this.#leftBehindSinceMs = Infinity;
    } else {
      const step = Math.min(Math.abs(gap), Math.round(passedMicros * slewRate));
      this.#ahead = agreed - gap + Math.sign(gap) * step;
    }
  }

  /** Takes the time of the others, if this node has none or has lost some. */
  #catchUp(): void {
    const voters = this.#voters();
    const times: number[] = [];
    for (const nodeId of voters) {
      const time = nodeId === this.#config.nodeId && this.#isSet
        ? this.#ahead
        : this.#offsets.get(nodeId)?.time;
      if (time !== undefined) times.push(time);
    }
    // The later of two: times are lost in suspensions, and never won.
    const time = ascending(times).at(times.length >> 1);
    if (time === undefined || (this.#isSet && times.length * 2 <= voters.length)) return;
    if (!this.#isSet || time - (this.#ahead ?? time) > this.#boundMicros) {
      this.#ahead = Math.max(time, this.#ahead ?? time);
    }
    this.#isSet = true;
  }

  #agree(): void {
    const voters = this.#voters();
    const clocks: number[] = [];
    for (const nodeId of voters) {
      const offset = this.#offsets.get(nodeId);
      if (nodeId === this.#config.nodeId) clocks.push(this.#jumpedMicros);
      else if (offset !== undefined) clocks.push(nearest(offset, this.#jumpedMicros));
    }
    if (clocks.length * 2 <= voters.length) {
      this.#agreed = undefined;
      this.#isOff = false;
      this.#isDisputed = false;
      return;
    }
    // The earlier of two: time that has run on by mistake does not come back.
    const agreed = ascending(clocks).at((clocks.length - 1) >> 1) ?? this.#jumpedMicros;
    this.#agreed = agreed;
    const near = clocks.filter((ahead) => Math.abs(ahead - agreed) <= this.#boundMicros);
    this.#isDisputed = near.length * 2 <= voters.length;
    // A clock at the edge would be off and on by turns.
    const boundMicros = this.#isOff ? this.#boundMicros / 2 : this.#boundMicros;
    this.#isOff = !this.#isDisputed && Math.abs(this.#jumpedMicros - agreed) > boundMicros;
  }
}

function ascending(values: number[]): number[] {
  return values.sort((left, right) => left - right);
}

/** Returns the value within an interval that is nearest to another one. */
function nearest({ least, most }: Pick<Offset, "least" | "most">, to: number): number {
  return Math.min(Math.max(to, least), most);
}

function distance(offset: Offset, to: number): number {
  return Math.abs(nearest(offset, to) - to);
}

function problemOf(
  state: ClockState,
  { offsetMs, timeOffsetMs }: Pick<ClockView, "offsetMs" | "timeOffsetMs">,
): string | undefined {
  switch (state) {
    case "off":
      return `the clock of this node is ${
        formatOffset(offsetMs)
      } most others, so it will not act as leader`;
    case "disputed":
      return "the clocks of the voters differ, and no majority agrees";
    case "apart":
      return `the commit timestamp is ${
        formatOffset(timeOffsetMs)
      } the clock, which was wrong or jumped`;
    case "good":
      return undefined;
  }
}

/** Returns an offset as text, such as `36.5 s ahead of`. */
function formatOffset(offsetMs: number): string {
  const seconds = Math.round(Math.abs(offsetMs) / 100) / 10;
  return `${seconds} s ${offsetMs > 0 ? "ahead of" : "behind"}`;
}
