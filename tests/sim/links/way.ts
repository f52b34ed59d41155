/**
 * The way between simulated clusters: calls as over HTTP, which are late, doubled, broken off and cut.
 *
 * As with TCP, a caller hears after a while that its message or the answer is lost. One that meets a cut is lost, or
 * arrives when the cut ends.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type LinkCaller, LinkError, ShardError } from "../../../server/node/mod.ts";
import type { MemberClock } from "../cluster/member_clock.ts";
import type { SimMember } from "../cluster/sim_member.ts";
import { drawOne } from "../configuration/configuration.ts";
import { unlinkedPrefix } from "./plan.ts";
import type { World } from "./world.ts";

/** A message or an answer, as it leaves or arrives. */
export interface Step {
  readonly bytes: Buffer;
  readonly member: SimMember;
  readonly site: string;
}

/** A call that is under way. */
interface Call {
  readonly members: SimMember[];
  readonly sites: readonly [caller: string, called: string];
  readonly signal: AbortSignal;
  fail(why: string): void;
  succeed(answer: Uint8Array): void;
}

/** Of so many messages one is lost, and one comes twice; 0 for none. */
const fairWeather = { lossShare: 0, doubleShare: 0, delayMs: 5, spreadMs: 10 };
const resetMsMax = 1_500;
const doubledMsMax = 4_000;

/** Returns the address of a cluster. */
export function urlOf(site: string): string {
  return `https://${site}`;
}

/** See the module. */
export class Way {
  readonly weather = { ...fairWeather };
  /** Each is told of every step. */
  readonly watchers = new Set<(step: Step) => void>();
  /** Bytes of all messages and answers. */
  sizeBytes = 0;
  /** A cluster that nothing reaches or leaves, whatever is healed. */
  absent: string | undefined;
  readonly #world: World;
  readonly #membersOf: (site: string) => readonly SimMember[];
  readonly #calls = new Set<Call>();
  /** Messages that wait, by the cut `from>to`. */
  readonly #cuts = new Map<string, (() => void)[]>();

  constructor(world: World, membersOf: (site: string) => readonly SimMember[]) {
    this.#world = world;
    this.#membersOf = membersOf;
  }

  /** Lets nothing pass from one cluster to another. */
  cut(from: string, to: string): void {
    if (!this.#cuts.has(`${from}>${to}`)) this.#cuts.set(`${from}>${to}`, []);
  }

  /** All is well again. */
  heal(): void {
    Object.assign(this.weather, fairWeather);
    const waiting = [...this.#cuts.values()].flat();
    this.#cuts.clear();
    for (const send of waiting) send();
  }

  /** A process is gone, and its connections with it. */
  broke(name: string): void {
    for (const call of this.#calls) {
      if (call.members.some((member) => member.name === name)) this.#lose(call, 20);
    }
  }

  /** Returns the caller of a process. */
  caller(site: string, member: SimMember, clock: MemberClock): LinkCaller {
    return {
      call: ({ url }, message, { deadlineMs, signal }) => {
        const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
        const ended = new AbortController();
        const end = (tell: () => void) => {
          if (!this.#calls.delete(call)) return;
          timer.cancel();
          signal.removeEventListener("abort", giveUp);
          ended.abort();
          clock.whenRunning(tell);
        };
        const call: Call = {
          members: [member],
          sites: [site, new URL(url).hostname],
          signal: ended.signal,
          fail: (why) => end(() => reject(new LinkError("unreachable", `Cannot call: ${why}`))),
          succeed: (answer) => end(() => resolve(answer)),
        };
        const giveUp = () => call.fail("the caller has given up");
        const timer = clock.setTimer(deadlineMs - clock.monotonicMs(), giveUp);
        this.#calls.add(call);
        signal.addEventListener("abort", giveUp);
        if (signal.aborted) giveUp();
        else this.#send(call, Buffer.from(message));
        return promise;
      },
    };
  }

  #send(call: Call, bytes: Buffer): void {
    const { scheduler, random } = this.#world;
    const [site, called] = call.sites;
    this.#leave({ bytes, site, member: call.members[0] });
    this.#carry(call, `${site}>${called}`, () => this.#answer(call, bytes));
    if (!this.#happens(this.weather.doubleShare)) return;
    this.#world.count("messages doubled");
    const signal = new AbortController().signal;
    const echo = { members: [], sites: call.sites, signal, fail() {}, succeed() {} };
    scheduler.after(random.below(doubledMsMax), () => this.#answer(echo, bytes));
  }

  #answer(call: Call, bytes: Buffer): void {
    const [caller, site] = call.sites;
    const open = this.#membersOf(site).filter(({ node }) => node !== undefined);
    if (open.length === 0) return this.#lose(call, 20);
    const member = drawOne(this.#world.random, open);
    const { node } = member;
    call.members.push(member);
    this.#tell({ bytes, site, member });
    node?.links.answer(new Uint8Array(bytes), call).then((answer) => {
      if (member.node !== node || !this.#calls.has(call)) return;
      const bytes = Buffer.from(answer);
      this.#leave({ bytes, site, member });
      this.#carry(call, `${site}>${caller}`, () => {
        this.#tell({ bytes, site: caller, member: call.members[0] });
        call.succeed(new Uint8Array(bytes));
      });
    }, (error) => {
      const isFair = error instanceof ShardError || call.signal.aborted || member.node !== node ||
        (error instanceof LinkError && error.code !== "invalid");
      if (!isFair) this.#world.wrongs.push(`${member.name} cannot answer: ${error?.stack}`);
      this.#lose(call, 20);
    });
  }

  #carry(call: Call, way: string, arrive: () => void): void {
    const { scheduler, random } = this.#world;
    const { lossShare, delayMs, spreadMs } = this.weather;
    const cut = this.#cuts.get(way);
    const isAbsent = call.sites.some((site) => site === this.absent);
    if (isAbsent || this.#happens(cut === undefined ? lossShare : 2)) {
      this.#world.count("messages lost");
      this.#lose(call, resetMsMax);
    } else if (cut !== undefined) cut.push(() => this.#carry(call, way, arrive));
    else scheduler.after(delayMs + spreadMs * random.fraction(), arrive);
  }

  #lose(call: Call, withinMs: number): void {
    const { scheduler, random } = this.#world;
    scheduler.after(1 + random.below(withinMs), () => call.fail("the connection is gone"));
  }

  #happens(share: number): boolean {
    return share > 0 && this.#world.random.below(share) === 0;
  }

  #leave(step: Step): void {
    const { plan, wrongs, note, count } = this.#world;
    this.sizeBytes += step.bytes.length;
    count("messages");
    note(step.member.name, "sends", { sizeBytes: step.bytes.length });
    const isSecret = plan.links.every(({ prefixes }) => !prefixes.includes(""));
    if (isSecret && step.bytes.includes(unlinkedPrefix)) {
      wrongs.push(`${step.member.name} sends a key that is not linked`);
    }
    this.#tell(step);
  }

  #tell(step: Step): void {
    for (const watcher of this.watchers) watcher(step);
  }
}
