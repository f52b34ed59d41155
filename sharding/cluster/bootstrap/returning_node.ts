/**
 * Asks the other members if a node that starts on its old folder may go on as the member that it was.
 *
 * | answer of any member                         | what follows                                             |
 * | -------------------------------------------- | -------------------------------------------------------- |
 * | it was removed                               | refused: without a leader it would answer nothing        |
 * | its log reached further                      | damaged data: the folder is an older copy                |
 * | another process takes part as this member    | refused, if it is still there after some seconds: this   |
 * |                                              | folder is a copy, or the other one is                    |
 *
 * If nobody answers, for example when all nodes start at once, the node starts. The first two are then
 * noticed later: see `peer_book.ts` and `log_ends.ts`.
 *
 * @module
 */
import { ConsensusError, type PeerChannel } from "../../../consensus/mod.ts";
import { type Clock, type Disk, ignoring, withTimeLimit } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/mod.ts";
import { groupDirectory, metaGroupId } from "../directory/data_folder.ts";
import { type NodeIdentity, readRemoval, writeRemoval } from "../directory/identity.ts";
import { olderCopy } from "./log_ends.ts";
import type { Member } from "../state/member.ts";
import { askMembers, type MembersAnswer, membersQuestion } from "./members_question.ts";
import { readMetaFile } from "../directory/meta_machine.ts";

/** Dependencies of `checkReturn`. */
export interface ReturningNodeConfig {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly dataDirectory: string;
  readonly channel: PeerChannel;
  /** The node's own peer address. */
  readonly peerAddress: string;
  /** Peer addresses to ask beside those in the folder. */
  readonly addresses: readonly string[];
}

const askMsMax = 1_000;
const pauseMs = 250;
/** A connection to a machine that lost power looks alive for two and a half seconds. */
const otherMsMax = 5_000;

/**
 * Resolves if the node may go on.
 *
 * @param logEnd The end of its log; left out if that is damaged.
 * @throws {ConsensusError} `refused`; `corruption` for an older copy. @throws {StorageError}
 */
export async function checkReturn(
  config: ReturningNodeConfig,
  identity: NodeIdentity,
  logEnd = Infinity,
): Promise<void> {
  const { disk, clock, dataDirectory: directory } = config;
  const known = readRemoval(disk, directory, identity);
  if (known !== undefined) throw removed(directory, known);
  const deadlineMs = clock.monotonicMs() + otherMsMax;
  for (;;) {
    const answers = await askAround(config, identity);
    const reason = answers.find((answer) => typeof answer === "string");
    if (reason !== undefined) {
      await writeRemoval({ disk, directory }, identity, reason);
      throw removed(directory, reason);
    }
    const told = answers.filter((answer) => typeof answer === "object");
    if (!told.some(({ isAskerThere }) => isAskerThere === true)) {
      if (told.some((answer) => (answer.logEnd ?? 0) > logEnd)) throw olderCopy("corruption");
      return;
    }
    if (clock.monotonicMs() >= deadlineMs) {
      throw new ConsensusError(
        "refused",
        `Cannot open ${directory}: another process is running as ${identity.nodeName}, so ` +
          "this directory is a copy. Keep it, and use another directory and name, or " +
          "stop the other process",
      );
    }
    await clock.sleep(pauseMs);
  }
}

function removed(directory: string, reason: string): ConsensusError {
  return new ConsensusError(
    "refused",
    `Cannot open ${directory}: ${reason}; keep this directory until \`ankylo shards\` shows ` +
      "every shard as ok. To rejoin as a new member, use another, empty data directory and --join",
  );
}

/** Returns the members in the folder's table; none if that is damaged, which others notice. */
export function membersIn(disk: Disk, dataDirectory: string): readonly Member[] {
  return ignoring(
    StorageError,
    () => readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId))?.state.members,
  ) ?? [];
}

/** Asks all members at once. The old address of this node too: a process may be there. */
async function askAround(
  { disk, clock, dataDirectory, channel, peerAddress, addresses: hints }: ReturningNodeConfig,
  identity: NodeIdentity,
): Promise<(MembersAnswer | string | undefined)[]> {
  const table = membersIn(disk, dataDirectory);
  const addresses = new Set([...identity.founders, ...table].map((member) => member.peerAddress));
  for (const hint of hints) addresses.add(hint);
  addresses.delete("");
  addresses.delete(peerAddress);
  const question = { ...membersQuestion(identity, peerAddress), isStarting: true };
  const deadlineMs = clock.monotonicMs() + askMsMax;
  const answers: (MembersAnswer | string | undefined)[] = [];
  const asking = [...addresses].map(async (address) => {
    answers.push(await askMembers(channel, address, { question, deadlineMs }));
  });
  await withTimeLimit(Promise.all(asking), { clock, limitMs: askMsMax });
  return [...answers];
}
