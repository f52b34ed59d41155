/**
 * Planted bugs of consensus: the ways in which Raft is known to be got wrong.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const scripts = "tests/scripts/raft/scripts_test.ts";
const random = "tests/scripts/raft/random_test.ts";

const core = (name: string): string => `consensus/raft/${name}.ts`;
const twin = (name: string): string => `tests/consensus/${name}_test.ts`;

/** Those of the pure core. */
const coreBugs: readonly PlantedBug[] = [
  {
    name: "an entry of an older term is committed by counting",
    file: core("replication"),
    find: "if (index <= core.commitIndex || index < leader.startIndex) return;",
    replace: "if (index <= core.commitIndex) return;",
    tests: [scripts, random],
  },
  {
    name: "a majority is half",
    file: core("membership"),
    find: "return scratch[count - (Math.floor(count / 2) + 1)];",
    replace: "return scratch[count - Math.floor((count + 1) / 2) + (count > 2 ? 1 : 0)];",
    tests: [twin("raft/membership"), random],
  },
  {
    name: "only the new half of a joint membership counts",
    file: core("membership"),
    find: "return Math.min(value, majorityValue(membership.votersOutgoing, valueOf));",
    replace: "return value;",
    tests: [twin("raft/membership"), random],
  },
  {
    name: "an election needs only one half of a joint membership",
    file: core("membership"),
    find: "const value = quorumValue(membership, (nodeId) => {",
    replace: `const outgoing = isJoint(membership) ? membership.votersOutgoing : membership.voters;
      const eitherValue = (valueOf: (nodeId: NodeId) => number) =>
        Math.max(majorityValue(membership.voters, valueOf), majorityValue(outgoing, valueOf));
      const value = eitherValue((nodeId) => {`,
    tests: [twin("raft/membership"), random],
  },
  {
    name: "a membership changes before an entry of the own term is committed",
    file: core("membership_change"),
    find:
      'if (core.commitIndex < leader.startIndex) return { refused: "the leader is not ready yet" };',
    replace: "",
    tests: [scripts, random],
  },
  {
    name: "a membership changes while another change is under way",
    file: core("membership_change"),
    find: 'if (isChanging(core)) return { refused: "another change is in progress" };',
    replace: "",
    tests: [scripts, random],
  },
  {
    name: "a voter votes twice in a term",
    file: core("election"),
    find: "if (core.vote !== 0 || core.leaderId !== undefined) return false;",
    replace: "",
    tests: [scripts, random],
  },
  {
    name: "a vote does not look at the candidate's log",
    file: core("election"),
    find:
      "const isGranted = mayGrant(core, request) && core.log.isUpToDate({ lastIndex, lastTerm });",
    replace: "const isGranted = mayGrant(core, request);",
    tests: [scripts, random],
  },
  {
    name: "a voter that has just restarted votes at once",
    file: core("election"),
    find: "return core.nowMs < core.guardUntilMs;",
    replace: "return false;",
    tests: [scripts, twin("raft/election"), random],
  },
  {
    name: "a vote is not made durable before it is given",
    file: core("election"),
    find: "  core.sendAfterPersist(response);",
    replace: "  core.send(response);",
    tests: [scripts, random],
  },
  {
    name: "a new leader answers a read before its first commit",
    file: core("read_index"),
    find:
      "const reads = core.commitIndex >= leader.startIndex ? leader.freshReads : leader.waitingReads;",
    replace: "const reads = leader.freshReads;",
    tests: [scripts, random],
  },
  {
    name: "an endorsement of another term confirms a leader",
    file: core("read_index"),
    find: "if (term !== core.term) return undefined;",
    replace: "",
    tests: [twin("raft/read_index")],
  },
  {
    name: "an endorsement confirms a leader without a quorum",
    file: core("read_index"),
    find: "quorumValue(core.membership, agrees) === 1 ? commitIndex : undefined;",
    replace: "commitIndex;",
    tests: [twin("raft/read_index")],
  },
  {
    name: "a read is confirmed by an older round",
    file: core("read_index"),
    find: "if (round > confirmedRound) break;",
    replace: "if (round > confirmedRound + 1) break;",
    tests: [scripts, random],
  },
  {
    name: "the lease counts from the answer",
    file: core("read_index"),
    find: "return nowMs < sentAtMs + leaseMs ? commitIndex : undefined;",
    replace: "return sentAtMs + leaseMs > 0 ? commitIndex : undefined;",
    tests: [scripts, twin("raft/read_index"), random],
  },
  {
    name: "a leader that hands over keeps its lease",
    file: core("read_index"),
    find: "if (leader.transfer !== undefined || leader.hasSentTimeoutNow) return undefined;",
    replace: "",
    tests: [scripts, twin("raft/read_index"), random],
  },
];

/** Those of what drives the core. */
const driverBugs: readonly PlantedBug[] = [
  {
    name: "what must be durable first is said at once",
    file: "consensus/group/persistence.ts",
    find: "      last.messages.push(...messagesAfterPersist);",
    replace: "      this.#release(messagesAfterPersist);",
    tests: [twin("group/persistence")],
  },
  {
    name: "term and vote are not made durable",
    file: "consensus/group/persistence.ts",
    find: "hardState.term !== this.#hardState?.term || hardState.vote !== this.#hardState.vote",
    replace: "false",
    tests: [twin("group/persistence")],
  },
  {
    name: "a commit is remembered beyond what is stored",
    file: core("output"),
    find: "const commit = Math.max(core.handedCommit, core.appliableIndex);",
    replace: "const commit = core.commitIndex;",
    tests: [twin("raft/output")],
  },
  {
    name: "what is committed is applied before it is durable here",
    file: core("raft_state"),
    find: "return Math.min(this.commitIndex, this.log.storedIndex);",
    replace: "return this.commitIndex;",
    tests: [twin("raft/output")],
  },
  {
    name: "a leader serves before the entries of older terms are applied",
    file: "consensus/group/role.ts",
    find: "node.isReadyToLead && machine.appliedTerm === term;",
    replace: "node.isReadyToLead;",
    tests: [twin("group/role")],
  },
  {
    name: "a read by lease does not wait for what is committed",
    file: "consensus/group/reads.ts",
    find: "return index !== undefined && index <= this.#group.machine.appliedIndex;",
    replace: "return index !== undefined;",
    tests: [twin("group/reads")],
  },
  {
    name: "the lease is not looked at anew after a pause",
    file: "consensus/group/reads.ts",
    find: "return node.leaseIndex(nowMs);",
    replace: "return node.leaseIndex(0);",
    tests: [twin("group/raft_group_cluster")],
  },
  {
    name: "a quiet follower acknowledges a lease and votes during it",
    file: "consensus/raft/quiet_round.ts",
    find: "  core.heardAtMs = core.nowMs;\n",
    replace: "",
    tests: [twin("group/quiet_heartbeats")],
  },
  {
    name: "a follower acknowledges the quiet heartbeat of a former leader",
    file: "consensus/group/quiet_member.ts",
    find: " || !node.hearQuietRound(from, term, nowMs)",
    replace: "",
    tests: [twin("group/quiet_heartbeats")],
  },
  {
    name: "a lease outlives the suspension of its machine",
    file: "consensus/group/reads.ts",
    find: "      node.doubtLease(nowMs);",
    replace: "",
    tests: [twin("group/reads")],
  },
  {
    name: "a lease outlives its connections",
    file: core("read_index"),
    find: "if (sentAtMs <= leader.doubtedAtMs) return undefined;",
    replace: "",
    tests: [twin("raft/read_index")],
  },
  {
    name: "a witness drops what a data voter has not made durable",
    file: "consensus/group/truncation.ts",
    find:
      "return node.membership.witnesses.length === 0 ? index : Math.min(index, node.safeIndex);",
    replace: "return index;",
    tests: [twin("group/truncation")],
  },
  {
    name: "the log behind a snapshot that is being sent is cut",
    file: "consensus/group/truncation.ts",
    find: "const index = Math.min(durableIndex, this.#snapshots.heldIndex);",
    replace: "const index = durableIndex;",
    tests: [twin("group/truncation")],
  },
  {
    name: "a proposal takes the answer of another leader's entry",
    file: "consensus/group/proposals.ts",
    find: "if (entry.index === index && entry.term === term) {",
    replace: "if (entry.index === index) {",
    tests: [twin("group/proposals")],
  },
  {
    name: "a snapshot is installed before the log knows where it begins",
    file: "consensus/group/snapshots.ts",
    find: '      await persistence.store({ kind: "base", groupId, index, term, membership });',
    replace: "",
    tests: [twin("group/snapshots")],
  },
  {
    name: "a piece of a snapshot is not checked",
    file: "consensus/group/snapshot_wire.ts",
    find: "return crc32(bytes) === checksum ? bytes : undefined;",
    replace: "return checksum >= 0 ? bytes : undefined;",
    tests: [twin("group/snapshot_wire")],
  },
  {
    name: "a snapshot that is resumed leaves bytes out",
    file: "consensus/group/snapshot_fetcher.ts",
    find: "        received[part] += bytes.length;",
    replace: "        received[part] = Math.min(parts[part], received[part] + bytes.length + 1);",
    tests: [twin("group/snapshot_fetcher")],
  },
  {
    name: "a fetch that is given up keeps its place at the sender",
    file: "consensus/group/snapshot_fetcher.ts",
    find: "      this.#close(task, offer.transferId).catch(this.#host.onFatal);\n",
    replace: "",
    tests: [twin("group/snapshot_fetcher")],
  },
  {
    name: "a sleeping group does not notice that its leader's node is gone",
    file: "consensus/group/liveness.ts",
    find: "if (nowMs - Math.max(channel.heardAtMs(nodeId), sinceMs) <= this.#timeoutMs) return;",
    replace: "if (nowMs - Math.max(channel.heardAtMs(nodeId), sinceMs) <= Infinity) return;",
    tests: [twin("group/liveness")],
  },
  {
    name: "what an old leader has closed is believed",
    file: "consensus/group/notes.ts",
    find: "  if (message.term !== node.term || message.from !== node.leaderId) return;",
    replace: "",
    tests: [twin("group/notes")],
  },
  {
    name: "starvation: every stall is discounted in full",
    file: "consensus/group/ticker.ts",
    find: "Math.max(0, stallMs - this.#excessMs)",
    replace: "stallMs",
    tests: ["tests/sim/cluster/starvation_test.ts"],
    filter: "one shard",
  },
  {
    name: "snapshot transfer: each new leader restarts it",
    file: "consensus/group/snapshots.ts",
    find: "if (this.#isWorthFinishing(offer)) return;",
    replace: "",
    tests: [twin("group/snapshots")],
    filter: "with 0 writes",
  },
  {
    name: "snapshot transfer: a former leader drops the entries that follow it",
    file: "consensus/group/truncation.ts",
    find: "this.#fetchingAtMs.size > 0 ? 0 : Infinity",
    replace: "Infinity",
    tests: [twin("group/snapshots")],
    filter: "with 10 writes",
  },
  {
    name: "snapshot transfer: a source that has stopped is kept",
    file: "consensus/group/snapshots.ts",
    find: " && clock.monotonicMs() - atMs < silenceMsMax",
    replace: "",
    tests: [twin("group/snapshots")],
    filter: "stops responding",
  },
];

/** Every one of them. */
export const raftBugs: readonly PlantedBug[] = [...coreBugs, ...driverBugs];
