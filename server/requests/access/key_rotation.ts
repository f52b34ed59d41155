/**
 * The last step of a change of keys: after a vacuum, every node writes anew what it has under another key than
 * its first one. The node with the job asks the others until they are done.
 *
 * @module
 */
import type { EncryptionView, VacuumRequest } from "../../node/mod.ts";
import type { AppContext } from "../context/context.ts";
import { NodeQuestion } from "../context/node_question.ts";

interface Question extends Pick<VacuumRequest, "ioBytesPerSecond"> {
  /** Nodes that have begun already. */
  readonly begun: readonly string[];
}

/** The encryption of a node, and its work on it. */
export interface NodeKeys extends EncryptionView {
  readonly isWorking: boolean;
  /** Reason why the work has failed. */
  readonly reason: string | null;
}

const askMsMax = 5_000;
const pauseMs = 200;
/** Time after the last work for logs to drop old segments, and for nodes to answer. */
const patienceMs = 10_000;

/** Has all nodes encrypt with their first key, and does so when another node asks. */
export class KeyRotation {
  readonly #context: AppContext;
  readonly #question: NodeQuestion<Question, NodeKeys>;
  #isWorking = false;
  #reason: string | null = null;

  constructor(context: AppContext) {
    this.#context = context;
    const answer = (question: Question) => this.#answer(question);
    this.#question = new NodeQuestion(context, { kind: "reencrypt", answer });
  }

  /** Returns each member's last answer by its name; null if it gave none. */
  async run(
    request: Pick<VacuumRequest, "ioBytesPerSecond">,
  ): Promise<Record<string, NodeKeys | null>> {
    const { clock, cluster, closing } = this.#context;
    const begun = new Set<string>();
    let isRepeated = false;
    for (let endMs = clock.monotonicMs() + patienceMs;; await clock.sleep(pauseMs)) {
      const question = { ...request, begun: [...begun] };
      const answers = await this.#question.ask(question, clock.monotonicMs() + askMsMax);
      for (const name of answers.keys()) begun.add(name);
      const nodes = cluster.members().map(({ name }) => [name, answers.get(name) ?? null] as const);
      if (nodes.some(([, node]) => node?.isWorking)) {
        endMs = clock.monotonicMs() + patienceMs;
      } else if (!isRepeated) {
        // Once more: only now can the leaders tell a witness that all have flushed.
        isRepeated = true;
        begun.clear();
      }
      const isDone = nodes.every(([, node]) => node?.isWorking === false && !hasOtherKeys(node));
      const isOver = isDone || closing.aborted || clock.monotonicMs() >= endMs;
      if (isOver) return Object.fromEntries(nodes);
    }
  }

  #answer({ begun, ioBytesPerSecond }: Question): NodeKeys {
    const { node, config } = this.#context;
    if (!this.#isWorking && !begun.includes(config.nodeName)) {
      this.#isWorking = true;
      this.#reason = null;
      node.reencrypt({ ioBytesPerSecond }).then(() => {
        this.#isWorking = false;
      }, (error) => {
        this.#isWorking = false;
        this.#reason = error instanceof Error ? error.message : String(error);
      });
    }
    return { ...node.encryption(), isWorking: this.#isWorking, reason: this.#reason };
  }
}

function hasOtherKeys({ keyId, bytesByKeyId }: EncryptionView): boolean {
  return keyId !== null && Object.keys(bytesByKeyId).some((id) => id !== keyId);
}
