/**
 * A random run: cores that crash, over a network that loses, doubles and delays messages, or is cut.
 *
 * Time is virtual. In every step it goes on a little, what is due happens, and now and then something
 * bad. At the end everything heals, and the group has to work again.
 *
 * @module
 */
import type { Message } from "../../../consensus/raft/message.ts";
import type { ConfirmedRead } from "../../../consensus/raft/ready.ts";
import type { NodeId } from "../../../consensus/raft/types.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { electionTimeoutMs, membership } from "../../consensus/raft/raft_fixture.ts";
import { Checker } from "./random_checker.ts";
import { Member } from "./random_member.ts";
import type { ClusterShape, RunCounts } from "./random_run.ts";
import { describe, noCounts } from "./random_run.ts";

interface Envelope {
  readonly message: Message;
  readonly dueMs: number;
}

interface AskedRead {
  readonly member: Member;
  readonly committedIndex: number;
}

/** A random cluster. */
export class RandomCluster {
  readonly counts: RunCounts = noCounts();
  readonly members: Member[] = [];
  readonly #random: SeededRandom;
  readonly #checker: Checker;
  readonly #shape: ClusterShape;
  #network: Envelope[] = [];
  readonly #cut = new Set<string>();
  readonly #asked = new Map<number, AskedRead>();
  readonly #asleep = new Set<Member>();
  #nowMs = 0;
  #context = 0;
  #proposal = 0;
  #isHealed = false;
  #lossPercent: number;
  #delayMs: number;
  /** Once in so many steps somebody wants something, or something goes wrong. */
  readonly #everyStep: { readonly act: number; readonly harm: number };
  readonly #quietAfterMs: number;
  /** For how many steps a write is on its way, on average. */
  readonly #diskSteps: number;

  constructor(seed: number, shape: ClusterShape) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#shape = shape;
    this.#lossPercent = random.below(4) === 0 ? 25 : random.below(6);
    this.#delayMs = [2, 8, 30, 80][random.below(4)];
    const { voters, learners, witnesses } = shape;
    this.#everyStep = { act: [3, 8, 80][random.below(3)], harm: [12, 40, 120][random.below(3)] };
    this.#quietAfterMs = random.below(2) === 0 ? 60 : Infinity;
    this.#diskSteps = [1, 2, 6, 20][random.below(4)];
    const options = {
      quietAfterMs: this.#quietAfterMs,
      cacheSizeBytes: random.below(2) === 0 ? 200 : 8_388_608,
      appendSizeBytesMax: [1, 150, 1_048_576][random.below(3)],
      inFlightCountMax: 1 + random.below(8),
    };
    for (let id = 1; id <= shape.nodeCount; id++) {
      const isMember = voters.includes(id) || learners.includes(id);
      this.members.push(
        new Member({
          id,
          isWitness: witnesses.includes(id),
          membership: isMember ? membership(voters, { learners, witnesses }) : undefined,
          random: random.fork(`member ${id}`),
          events: {
            send: (message) => this.#send(message),
            applied: (member, entry) => this.#checker.applied(member, entry),
            read: (member, read) => this.#confirmed(member, read),
          },
          options,
        }),
      );
    }
    this.#checker = new Checker(this.members);
  }

  /** Runs a number of steps with faults, then without faults until the group works. */
  run(stepCount: number): void {
    for (let step = 0; step < stepCount; step++) {
      this.#step();
      if (this.#random.below(this.#everyStep.act) === 0) this.#act();
      if (this.#random.below(this.#everyStep.harm) === 0) this.#harm();
      this.#review();
      if (step % 64 === 0) this.#checker.checkMatching();
    }
    this.#heal();
    this.#checker.checkMatching();
    this.#checker.checkStates();
    this.counts.elections = this.#checker.electionCount;
    this.counts.committed = this.#checker.committedIndex;
  }

  #review(): void {
    this.#checker.check();
    for (const member of this.members) {
      if (member.isUp && this.#nowMs >= member.isPausedUntilMs) this.#leaseRead(member);
      const isAsleep = member.isUp && member.node.isQuiet && member.node.role === "leader";
      if (isAsleep && !this.#asleep.has(member)) this.counts.quiets++;
      if (isAsleep) this.#asleep.add(member);
      else this.#asleep.delete(member);
    }
  }

  #step(): void {
    const random = this.#random;
    this.#nowMs += random.below(3) === 0 ? random.below(12) : random.below(3);
    this.#deliver();
    for (const member of this.members) {
      if (!member.isUp || this.#nowMs < member.isPausedUntilMs) continue;
      const localMs = member.localMs(this.#nowMs);
      if (member.node.nextTickMs <= localMs) member.node.tick(localMs);
      member.pump();
      while (member.queue.length > 0 && (this.#isHealed || random.below(this.#diskSteps) === 0)) {
        member.persist(this.#nowMs);
        member.pump();
      }
      if (member.offer !== undefined && random.below(8) === 0) this.#fetch(member);
      if (random.below(40) === 0) member.flush();
      if (random.below(60) === 0) member.truncate();
    }
  }

  #deliver(): void {
    const due = this.#network.filter(({ dueMs }) => dueMs <= this.#nowMs);
    this.#network = this.#network.filter(({ dueMs }) => dueMs > this.#nowMs);
    // Overtaken: in any order.
    for (let left = due.length; left > 0; left--) {
      const at = this.#random.below(left);
      const { message } = due[at];
      due[at] = due[left - 1];
      const target = this.members[message.to - 1];
      if (!target.isUp || this.#cut.has(`${message.from}>${message.to}`)) continue;
      if (this.#nowMs < target.isPausedUntilMs) {
        this.#network.push({ message, dueMs: target.isPausedUntilMs });
        continue;
      }
      target.node.step(message, target.localMs(this.#nowMs));
      target.pump();
      this.#review();
    }
  }

  #send(message: Message): void {
    const random = this.#random;
    if (!this.#isHealed && random.below(100) < this.#lossPercent) return;
    const copies = !this.#isHealed && random.below(20) === 0 ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      const isLate = !this.#isHealed && random.below(50) === 0;
      const delayMs = isLate ? random.below(400) : random.below(this.#delayMs);
      this.#network.push({ message, dueMs: this.#nowMs + delayMs });
    }
  }

  /** Acts as a client or an operator. */
  #act(): void {
    const random = this.#random;
    const member = this.#any();
    if (member === undefined) return;
    const leader = random.below(8) === 0 ? member : this.#leader() ?? member;
    const localMs = leader.localMs(this.#nowMs);
    const kind = random.below(40);
    if (kind < 18) this.#propose(leader);
    else if (kind < 24) this.#read(leader);
    else if (kind < 30) { for (const each of this.#leaders()) this.#read(each); }
    else if (kind < 33) this.#change(leader);
    else if (kind < 35) {
      const target = 1 + random.below(this.members.length);
      if (leader.node.transfer(target, localMs) === undefined) this.counts.transfers++;
    } else if (kind === 35) {
      const isForced = random.below(2) === 0;
      member.node.campaign(member.localMs(this.#nowMs), { isForced });
    } else if (kind === 36) member.node.wake(member.localMs(this.#nowMs));
    else if (kind === 37) {
      leader.node.unreachable(1 + random.below(this.members.length), localMs);
    } else if (kind === 38 && random.below(3) === 0) leader.node.stepDown(localMs, "asked to");
    else if (kind === 39 && random.below(3) === 0) this.#refuse(random.below(2) === 0);
    leader.pump();
    member.pump();
  }

  #propose(leader: Member): void {
    const payload = new TextEncoder().encode(`${++this.#proposal}`.padStart(20));
    leader.node.propose(payload, leader.localMs(this.#nowMs));
  }

  #refuse(isOfLeader: boolean): void {
    const member = isOfLeader ? this.#leader() : this.#any();
    if (member === undefined) return;
    this.counts.refusals++;
    member.refuse(this.#nowMs);
    member.pump();
  }

  #read(leader: Member): void {
    const context = ++this.#context;
    const { committedIndex } = this.#checker;
    if (!leader.node.readIndex(context, leader.localMs(this.#nowMs))) return;
    this.#asked.set(context, { member: leader, committedIndex });
  }

  #confirmed(member: Member, { context, index }: ConfirmedRead): void {
    const asked = this.#asked.get(context);
    if (asked === undefined) throw new Error(`Read ${context} is answered twice`);
    if (asked.member !== member) throw new Error(`Read ${context} is answered by another member`);
    this.#asked.delete(context);
    if (index === undefined) {
      this.counts.lostReads++;
      return;
    }
    this.counts.reads++;
    if (index < asked.committedIndex) {
      throw new Error(`Stale: read at ${index}, committed before ${asked.committedIndex}`);
    }
  }

  #leaseRead(member: Member): void {
    const index = member.node.leaseIndex(member.localMs(this.#nowMs));
    if (index === undefined) return;
    this.counts.leaseReads++;
    const { committedIndex } = this.#checker;
    if (index < committedIndex) {
      throw new Error(`Stale: ${member.id} leases ${index}, committed is ${committedIndex}`);
    }
  }

  #change(leader: Member): void {
    const random = this.#random;
    const voters: NodeId[] = [];
    const learners: NodeId[] = [];
    for (const { id } of this.members) {
      const kind = random.below(8);
      if (kind < 5) voters.push(id);
      else if (kind === 5 && !this.#shape.witnesses.includes(id)) learners.push(id);
    }
    const witnesses = voters.filter((id) => this.#shape.witnesses.includes(id));
    const target = { voters, learners, witnesses };
    const outcome = leader.node.changeMembership(target, leader.localMs(this.#nowMs));
    if ("index" in outcome) this.counts.changes++;
  }

  /** Causes a fault. */
  #harm(): void {
    const random = this.#random;
    const kind = random.below(14);
    const member = this.members[random.below(this.members.length)];
    if (kind < 3) this.#crash(member);
    else if (kind < 7) this.#restartOne();
    else if (kind === 7) this.#part();
    else if (kind === 8) this.#cut.add(`${member.id}>${1 + random.below(this.members.length)}`);
    else if (kind < 11) this.#cut.clear();
    else if (kind === 11) {
      member.isPausedUntilMs = this.#nowMs + random.below(4 * electionTimeoutMs);
    } else if (kind === 12 && random.below(4) === 0) {
      for (const each of this.members) this.#crash(each);
    } else if (kind === 13) this.#loseLeader();
  }

  #crash(member: Member): void {
    if (!member.isUp) return;
    this.counts.crashes++;
    member.crash();
    for (const [context, asked] of this.#asked) {
      if (asked.member === member) this.#asked.delete(context);
    }
  }

  #restartOne(): void {
    const down = this.members.filter(({ isUp }) => !isUp);
    if (down.length === 0) return;
    const member = down[this.#random.below(down.length)];
    member.restart(this.#nowMs);
    member.pump();
  }

  #part(): void {
    this.#cut.clear();
    const sides = this.members.map(() => this.#random.below(2));
    for (const from of this.members) {
      for (const to of this.members) {
        if (sides[from.id - 1] !== sides[to.id - 1]) this.#cut.add(`${from.id}>${to.id}`);
      }
    }
  }

  /** Kills the leader's process. The transports tell the other members. */
  #loseLeader(): void {
    const leader = this.#leader();
    if (leader === undefined) return;
    this.#crash(leader);
    for (const member of this.members) {
      if (!member.isUp || member.node.leaderId !== leader.id) continue;
      member.node.leaderLost(member.localMs(this.#nowMs));
      member.pump();
    }
  }

  #fetch(member: Member): void {
    const { offer } = member;
    if (offer === undefined || member.queue.length > 0) return;
    const source = this.members[offer.from - 1];
    const snapshot = source.isUp ? source.snapshot() : undefined;
    if (snapshot === undefined || this.#cut.has(`${source.id}>${member.id}`)) {
      member.offer = undefined;
      member.node.snapshotFailed(member.localMs(this.#nowMs));
      return;
    }
    // A member without data stands where the offer says: no further than is safe.
    const installed = member.isWitness
      ? { ...snapshot, index: offer.index, term: offer.indexTerm, membership: offer.membership }
      : snapshot;
    this.counts.installs++;
    member.install(installed, this.#nowMs);
    member.pump();
  }

  #any(): Member | undefined {
    const up = this.members.filter((each) => each.isUp && this.#nowMs >= each.isPausedUntilMs);
    return up.length === 0 ? undefined : up[this.#random.below(up.length)];
  }

  #leader(): Member | undefined {
    const leaders = this.#leaders();
    return leaders.length === 0 ? undefined : leaders[this.#random.below(leaders.length)];
  }

  /** Members that take themselves for the leader. */
  #leaders(): Member[] {
    return this.members.filter((member) =>
      member.isUp && member.node.role === "leader" && this.#nowMs >= member.isPausedUntilMs
    );
  }

  /** Ends all faults, and checks that the group works again. */
  #heal(): void {
    this.#isHealed = true;
    this.#cut.clear();
    this.#delayMs = Math.min(this.#delayMs, 10);
    for (const member of this.members) {
      member.isPausedUntilMs = 0;
      if (!member.isUp) {
        member.restart(this.#nowMs);
        member.pump();
      }
      // Nodes that were apart see each other again.
      member.node.wake(member.localMs(this.#nowMs));
      member.pump();
    }
    this.#work();
    if (this.#quietAfterMs === Infinity) return;
    this.#until("sleep", (leader) => leader.node.isQuiet || leader.node.followers().length === 0);
    // A sleeping group works when it is asked to.
    this.#work();
  }

  /** Proposes entries until all members have applied them. */
  #work(): void {
    let left = 5;
    this.#until("progress", (leader) => {
      if (left > 0 && leader.node.isReadyToLead) {
        left--;
        this.#propose(leader);
        leader.pump();
        return false;
      }
      return left === 0 && this.#isDone(leader);
    });
  }

  #until(what: string, isDone: (leader: Member) => boolean): void {
    const deadlineMs = this.#nowMs + 100 * electionTimeoutMs;
    while (this.#nowMs < deadlineMs) {
      this.#step();
      this.#review();
      const leader = this.#leader();
      if (leader !== undefined && isDone(leader)) return;
    }
    throw new Error(`No ${what} after everything has healed: ${describe(this.members)}`);
  }

  #isDone(leader: Member): boolean {
    const { node } = leader;
    if (!node.isReadyToLead || node.isChanging || this.#asked.size > 0) return false;
    if (node.commitIndex < node.lastIndex || node.transferTarget !== undefined) return false;
    const { voters, learners } = node.membership;
    return !leader.isWitness &&
      [...voters, ...learners].every((id) => this.members[id - 1].appliedIndex === node.lastIndex);
  }
}
