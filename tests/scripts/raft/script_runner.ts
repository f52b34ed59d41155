/**
 * Runs golden scripts of the core: commands, followed by their output.
 *
 * ```
 * # What the script shows, and the section of Raft that says so.
 * group 1,2,3
 * timeout 1
 * ---
 * 1: preCandidate, term 0, …
 *
 * settle
 * ---
 * …
 * ```
 *
 * `---` is followed by the output of the commands before it: each message that arrived, and then the state of
 * the members that have changed. Only these commands let time pass:
 *
 *  - `timeout n`, `beat n`: until the next tick of a member, which is ticked;
 *  - `pass ms`: without ticks; `clock n` ticks a member; `run ms`: with all ticks and messages.
 *
 * Messages wait: `deliver` delivers those that wait now, of a pair `1>2` or of a `kind=`; `settle` delivers
 * until none waits. Writes complete at once, unless the disk is on `hold`: then at `persist`.
 *
 * @module
 */
import type { Message } from "../../../consensus/raft/message.ts";
import { decodeMembership } from "../../../consensus/raft/membership.ts";
import type { Entry, Membership, NodeId } from "../../../consensus/raft/types.ts";
import { RaftCluster } from "../../consensus/raft/raft_cluster.ts";
import { membership } from "../../consensus/raft/raft_fixture.ts";

/** Runs a script and returns it with the output. */
export function runScript(text: string): string {
  const runner = new ScriptRunner();
  const blocks = text.trimEnd().split(/\n\n+/);
  return blocks.map((block) => {
    const [head] = block.split(/^---$/m);
    const lines = head.trimEnd().split("\n");
    const commands = lines.filter((line) => line !== "" && !line.startsWith("#"));
    if (commands.length === 0) return lines.join("\n");
    const output = runner.run(commands);
    return [...lines, "---", ...(output.length === 0 ? ["(nothing)"] : output)].join("\n");
  }).join("\n\n") + "\n";
}

type Arguments = ReadonlyMap<string, string>;

class ScriptRunner {
  #cluster = new RaftCluster({ membership: membership([1]) });
  #output: string[] = [];
  #isRunning = false;
  #isSilent = false;
  #before = new Map<NodeId, string>();

  run(commands: readonly string[]): string[] {
    this.#output = [];
    for (const line of commands) {
      const [name, ...words] = line.split(/\s+/);
      const given = new Map(
        words.filter((word) => word.includes("=")).map((word) => {
          const at = word.indexOf("=");
          return [word.slice(0, at), word.slice(at + 1)] as const;
        }),
      );
      this.#command(name, words.filter((word) => !word.includes("=")), given);
    }
    this.#tellStates();
    return this.#output;
  }

  #command(name: string, words: readonly string[], given: Arguments): void {
    if (name === "group") return this.#group(words, given);
    if (this.#network(name, words, given) || this.#client(name, words, given)) return;
    const cluster = this.#cluster;
    const id = Number(words[0]);
    switch (name) {
      // The election timer of a member runs out.
      case "timeout":
        cluster.tick(id);
        break;
      // A leader's heartbeat is due.
      case "beat":
        cluster.tick(id);
        break;
      case "pass":
        cluster.pass(Number(words[0]));
        break;
      case "clock":
        cluster.node(id).tick(cluster.nowMs);
        cluster.pump(id);
        break;
      case "run":
        this.#isRunning = true;
        cluster.run(Number(words[0]));
        this.#isRunning = false;
        break;
      case "hold":
        cluster.member(id).isHeld = true;
        break;
      case "persist":
        cluster.member(id).isHeld = false;
        cluster.persist(id);
        break;
      case "refuse":
        cluster.refuse(id);
        break;
      case "crash":
        cluster.crash(id);
        break;
      case "restart":
        cluster.restart(id);
        break;
      case "seed":
        cluster.seed(id, {
          terms: numbers(given.get("terms")),
          term: given.has("term") ? Number(given.get("term")) : undefined,
        });
        break;
      case "flush":
        cluster.flush(id);
        break;
      case "truncate":
        cluster.truncate(id, Number(words[1]));
        break;
      case "install":
        cluster.install(id);
        break;
      default:
        throw new Error(`There is no command ${name}`);
    }
  }

  #group(words: readonly string[], given: Arguments): void {
    this.#cluster = new RaftCluster({
      membership: membership(numbers(words[0]), {
        learners: numbers(given.get("learners")),
        witnesses: numbers(given.get("witnesses")),
      }),
      others: numbers(given.get("others")),
      options: {
        quietAfterMs: given.has("quiet") ? Number(given.get("quiet")) : Infinity,
        isLeaseOn: given.get("lease") !== "off",
        cacheSizeBytes: Number(given.get("cache") ?? 1_000_000),
        inFlightCountMax: Number(given.get("window") ?? 64),
      },
    });
    this.#cluster.onDelivery = (message) => this.#arrived(message);
    this.#before.clear();
  }

  /** While time runs, what only keeps the group going is left out. */
  #arrived(message: Message): void {
    const isBeat = message.kind === "heartbeatResponse" ||
      (message.kind === "heartbeat" && message.round > 0 && !message.isQuiet);
    if (this.#isSilent || (this.#isRunning && isBeat)) return;
    this.#output.push(`  ${messageText(message)}`);
  }

  #network(name: string, words: readonly string[], given: Arguments): boolean {
    const cluster = this.#cluster;
    const only = { pair: words[0], kind: given.get("kind") };
    if (name === "settle") cluster.settle();
    else if (name === "deliver") cluster.deliver(only);
    else if (name === "drop") cluster.drop(only);
    else if (name === "isolate") cluster.isolate(Number(words[0]));
    else if (name === "cut") { for (const pair of words) cluster.cut.add(pair); }
    else if (name === "heal") cluster.heal();
    else return false;
    return true;
  }

  #client(name: string, words: readonly string[], given: Arguments): boolean {
    const cluster = this.#cluster;
    const [first, second] = words;
    const id = Number(first);
    const say = (text: string) => this.#output.push(text);
    if (name === "elect") {
      this.#isSilent = true;
      cluster.elect(id);
      this.#isSilent = false;
    } else if (name === "propose") {
      if (!cluster.propose(id, second)) say(`${id}: takes no proposals`);
    } else if (name === "change") {
      const outcome = cluster.node(id).changeMembership({
        voters: numbers(given.get("voters")),
        learners: numbers(given.get("learners")),
        witnesses: numbers(given.get("witnesses")),
      }, cluster.nowMs);
      if ("refused" in outcome) say(`${id}: refused, ${outcome.refused}`);
      cluster.pump(id);
    } else if (name === "transfer") {
      const outcome = cluster.node(id).transfer(Number(second), cluster.nowMs);
      if (outcome !== undefined) say(`${id}: refused, ${outcome.refused}`);
      cluster.pump(id);
    } else if (name === "campaign") {
      cluster.node(id).campaign(cluster.nowMs, { isForced: second === "forced" });
      cluster.pump(id);
    } else if (name === "read") {
      if (!cluster.node(id).readIndex(Number(second), cluster.nowMs)) say(`${id}: does not lead`);
      cluster.pump(id);
    } else if (name === "lease") {
      say(`${id}: lease read at ${cluster.node(id).leaseIndex(cluster.nowMs) ?? "no lease"}`);
    } else if (name === "lost") {
      cluster.node(id).leaderLost(cluster.nowMs);
    } else if (name === "wake") {
      cluster.node(id).wake(cluster.nowMs);
      cluster.pump(id);
    } else if (name === "log") {
      say(`${id}: log ${this.#logText(id)}`);
    } else if (name === "safe") {
      say(`${id}: safe index ${cluster.node(id).safeIndex}`);
    } else return false;
    return true;
  }

  #logText(id: NodeId): string {
    const { node, log } = this.#cluster.member(id);
    const from = log.base.index + 1;
    const behind = log.base.index > 0 ? [`(behind ${log.base.index}@${log.base.term})`] : [];
    const entries: Entry[] = [];
    for (let index = from; index <= node.lastIndex; index = from + entries.length) {
      entries.push(...node.entries(index, node.lastIndex, 100_000));
    }
    return [...behind, ...entries.map(entryText)].join(" ") || "empty";
  }

  #tellStates(): void {
    for (const [id, { node, reads, offer, isUp, isHeld }] of this.#cluster.members) {
      const parts = [
        isUp ? node.role : "down",
        `term ${node.term}`,
        node.leaderId === undefined ? "no leader" : `leader ${node.leaderId}`,
        `last ${node.lastIndex}`,
        `commit ${node.commitIndex}`,
        membershipText(node.membership),
      ];
      if (node.isQuiet) parts.push("quiet");
      if (isHeld) parts.push("disk held");
      if (node.transferTarget !== undefined) parts.push(`hands over to ${node.transferTarget}`);
      if (offer !== undefined) parts.push(`offered a snapshot at ${offer.index}`);
      parts.push(`(${node.why})`);
      const text = `${id}: ${parts.join(", ")}`;
      if (text !== this.#before.get(id)) this.#output.push(text);
      this.#before.set(id, text);
      for (const { context, index } of reads.splice(0)) {
        this.#output.push(`${id}: read ${context} ${index === undefined ? "lost" : `at ${index}`}`);
      }
    }
  }
}

function numbers(text: string | undefined): number[] {
  return text === undefined || text === "" ? [] : text.split(",").map(Number);
}

function membershipText({ voters, votersOutgoing, learners, witnesses }: Membership): string {
  let text = `voters ${voters.join(" ")}`;
  if (votersOutgoing.length > 0) text += ` and ${votersOutgoing.join(" ")}`;
  if (learners.length > 0) text += `, learners ${learners.join(" ")}`;
  if (witnesses.length > 0) text += `, witnesses ${witnesses.join(" ")}`;
  return text;
}

function entryText(entry: Entry): string {
  const { index, term, kind, payload } = entry;
  const place = `${index}@${term}`;
  if (kind === "noop") return `${place}:noop`;
  if (kind === "membership") return `${place}:[${membershipText(decodeMembership(payload))}]`;
  const text = new TextDecoder().decode(payload);
  return text === place ? place : `${place}:${text}`;
}

function messageText(message: Message): string {
  const { from, to, kind, term } = message;
  return `${from} → ${to} ${kind}, term ${term}${detailText(message)}`;
}

function detailText(message: Message): string {
  switch (message.kind) {
    case "preVote":
    case "vote":
      return `, log ends at ${message.lastIndex}@${message.lastTerm}` +
        (message.isForced ? ", forced" : "");
    case "preVoteResponse":
    case "voteResponse":
      return message.isGranted ? ", yes" : ", no";
    case "append":
      return ` behind ${message.previousIndex}@${message.previousTerm}` +
        `, commit ${message.commitIndex}: ${message.entries.map(entryText).join(" ") || "nothing"}`;
    case "appendResponse":
      if (message.isFull) return ", disk full";
      return message.isAccepted
        ? `, has ${message.matchIndex}`
        : `, not behind ${message.previousIndex}: try ${message.matchIndex}@${message.hintTerm}`;
    case "heartbeat":
      return (message.round === 0 ? "" : `, round ${message.round}`) +
        `, commit ${message.commitIndex}` + (message.isQuiet ? ", quiet" : "");
    case "heartbeatResponse":
      return `, round ${message.round}`;
    case "snapshot":
      return ` at ${message.index}@${message.indexTerm}`;
    case "timeoutNow":
    case "stored":
      return "";
  }
}
