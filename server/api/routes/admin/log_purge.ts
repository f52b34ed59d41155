/**
 * The last step of a manual VACUUM: every member replaces its Raft log files, which contain deleted values too.
 *
 * It includes witnesses, which have a log but cannot be vacuumed.
 *
 * @module
 */
import type { AppContext } from "../../../requests/context/context.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";

const purgeMsMax = 10_000;
const responseMsMax = 2_000;

/** Purges the logs of all members, and this node's log when another member asks. */
export class LogPurge {
  readonly #context: AppContext;
  readonly #question: NodeQuestion<null, { readonly obstacle?: string }>;

  constructor(context: AppContext) {
    const { node, clock } = context;
    this.#context = context;
    this.#question = new NodeQuestion(context, {
      kind: "purge_log",
      answer: async () => ({
        obstacle: await node.purgeLog?.({ deadlineMs: clock.monotonicMs() + purgeMsMax }),
      }),
    });
  }

  /** Returns the reasons why older log files remain; none if all are gone. */
  async run(): Promise<string[]> {
    const { cluster, peers, config, clock } = this.#context;
    const members = cluster.members();
    // An absent member needs the others' logs to catch up. Without them, it would have to fetch all data.
    const absent = members.filter(({ name, nodeId }) =>
      name !== config.nodeName && !peers.isConnected(nodeId)
    );
    if (absent.length > 0) return absent.map(({ name }) => `${name} is unreachable`);
    const responses = await this.#question.ask(
      null,
      clock.monotonicMs() + purgeMsMax + responseMsMax,
    );
    return members.flatMap(({ name }) => {
      const { obstacle } = responses.get(name) ?? { obstacle: "no response" };
      return obstacle === undefined ? [] : `${name}: ${obstacle}`;
    });
  }
}
