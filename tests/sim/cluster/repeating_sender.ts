/**
 * Sends the commands of a simulated client, some of them twice.
 *
 * @module
 */
import type { Command, CommandResult } from "../../../server/node/mod.ts";
import { type ClusterStage, identityOf, memberOf, write } from "./cluster_clients.ts";

const requestMs = 3_000;
const attemptCountMax = 3;

/** The requests of one client. */
export class RepeatingSender {
  readonly #stage: ClusterStage;
  readonly #clientId: number;
  #requestCount = 0;

  constructor(stage: ClusterStage, clientId: number) {
    this.#stage = stage;
    this.#clientId = clientId;
  }

  /** Sends a command. One with an identity is sent again, also after a success, which must then repeat. */
  async send(command: Command): Promise<CommandResult | undefined> {
    const stage = this.#stage;
    const request = stage.random.below(3) === 0
      ? identityOf({ id: this.#clientId, count: ++this.#requestCount })
      : undefined;
    const results: CommandResult[] = [];
    for (let count = request ? attemptCountMax : 1; count > 0 && results.length < 2; count--) {
      const member = memberOf(stage);
      if (member === undefined || stage.isOver) break;
      await write(stage, member, async (node) => {
        const result = await node.database.run(command, { ...member.deadline(requestMs), request });
        results.push(result);
        return result;
      });
    }
    const [first, second = first] = results;
    if (first?.outcome !== second?.outcome) {
      stage.notes.wrongs.push(`A request ends as ${first.outcome}, its retry as ${second.outcome}`);
    }
    return first;
  }
}
