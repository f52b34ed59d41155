/**
 * A question to all nodes at once, for answers that no node knows alone.
 *
 * Nodes that are not there, are too slow, or run a version without the question are left out.
 *
 * @module
 */
import type { AppContext } from "./context.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Asks all nodes the same, and answers when others ask. Questions and answers are plain data. */
export class NodeQuestion<Question, Answer> {
  readonly #context: Pick<AppContext, "cluster" | "config" | "peers">;
  readonly #kind: string;
  readonly #answer: (question: Question) => Answer | Promise<Answer>;

  /** @param kind Name on the wire between nodes: never changed. */
  constructor(
    context: Pick<AppContext, "cluster" | "config" | "peers">,
    { kind, answer }: {
      readonly kind: string;
      answer(question: Question): Answer | Promise<Answer>;
    },
  ) {
    this.#context = context;
    this.#kind = kind;
    this.#answer = answer;
    context.peers.handle(kind, async (_source, message) => {
      const question = JSON.parse(decoder.decode(message));
      return encoder.encode(JSON.stringify(await answer(question)));
    });
  }

  /** Returns the answers by the names of the nodes, that of this node first. */
  async ask(question: Question, deadlineMs: number): Promise<ReadonlyMap<string, Answer>> {
    const context = this.#context;
    const others = await askMembers<Answer>(context, { kind: this.#kind, question, deadlineMs });
    return new Map([[context.config.nodeName, await this.#answer(question)], ...others]);
  }

  /** Returns the names of the members that have not answered. */
  missingFrom(answers: ReadonlyMap<string, Answer>): string[] {
    return this.#context.cluster.members()
      .filter(({ name, isExpected }) => !isExpected && !answers.has(name)).map(({ name }) => name);
  }
}

/** Sends the request of a {@linkcode NodeQuestion} to the other members, and returns their responses by name. */
export async function askMembers<Answer>(
  { cluster, config, peers }: Pick<AppContext, "cluster" | "config" | "peers">,
  { kind, question, deadlineMs }: {
    readonly kind: string;
    readonly question: unknown;
    readonly deadlineMs: number;
  },
): Promise<ReadonlyMap<string, Answer>> {
  const message = encoder.encode(JSON.stringify(question));
  const others = cluster.members().filter(({ name, nodeId }) =>
    name !== config.nodeName && peers.isConnected(nodeId)
  );
  const told = await Promise.all(others.map(async ({ name, nodeId }) => {
    const answer = await peers.call(nodeId, kind, message, { deadlineMs }).catch(() => undefined);
    return answer && [name, JSON.parse(decoder.decode(answer)) as Answer] as const;
  }));
  return new Map(told.filter((entry) => entry !== undefined));
}
