/**
 * Lists and cancels the running work of all nodes and their HTTP workers.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import type { AppContext } from "../context/context.ts";
import { askMembers, NodeQuestion } from "../context/node_question.ts";
import type {
  RunningAnswer,
  RunningFilter,
  RunningQuestion,
  RunningRequests,
} from "./running_requests.ts";
import { isIdle, type RunningView } from "./running_view.ts";

/** The HTTP workers of a node. */
export interface RunningWorkers {
  /** Returns their answers by thread name; undefined for a worker that is too slow. */
  running(question: RunningQuestion): Promise<ReadonlyMap<string, RunningAnswer | undefined>>;
  cancelCursors(names: readonly string[]): Promise<void>;
}

/** A running request, with its place. */
export type RunningRequest = RunningView & { readonly node: string; readonly thread: string };

/** The selected work of a cluster. */
export interface RunningList {
  /** Oldest first and idle work last, up to the limit. */
  readonly requests: RunningRequest[];
  readonly count: number;
  readonly missingNodes: string[];
}

/** What a node contributes. */
export interface ClusterRequestsHost {
  readonly context: AppContext;
  readonly running: RunningRequests;
  readonly fronts: RunningWorkers | undefined;
}

interface Question extends RunningQuestion {
  readonly node?: string;
  /** Names a cancellation that may be repeated. */
  readonly name?: string;
}

interface Answer extends RunningAnswer {
  readonly requests: readonly RunningRequest[];
  /** Set if a worker has not answered. */
  readonly isPartial: boolean;
}

/** On the wire between nodes: never changed. */
const kind = "running";
/** Long enough for a saturated node, which may itself wait for a worker. */
const askMsMax = 2_500;
const cancelledShownCountMax = 100;
const rememberedCountMax = 64;

/** The running work of the cluster. */
export class ClusterRequests {
  readonly #host: ClusterRequestsHost;
  readonly #question: NodeQuestion<Question, Answer>;
  readonly #cursors: NodeQuestion<readonly string[], null>;
  /** The last cancellations with a name. Each node keeps its own part, so a repeat may go to any node. */
  readonly #remembered = new Map<string, { selector: string; answer: Promise<Answer> }>();

  constructor(host: ClusterRequestsHost) {
    this.#host = host;
    this.#question = new NodeQuestion(host.context, {
      kind,
      answer: (question) => this.#answerOnce(question),
    });
    this.#cursors = new NodeQuestion(host.context, {
      kind: "cancel_cursors",
      async answer(names) {
        host.running.cancelCursors(names);
        await host.fronts?.cancelCursors(names);
        return null;
      },
    });
  }

  async list(
    { limit, node, ...filter }: RunningFilter & { readonly limit: number; readonly node?: string },
    deadlineMs: number,
  ): Promise<RunningList> {
    const question = { filter, limit, node };
    return this.#merge(await this.#ask(question, deadlineMs), question);
  }

  /**
   * Cancels work, and returns it.
   *
   * @param options.name A repeat with this name only returns the first answer.
   * @throws {RequestError} `idempotency_mismatch`.
   */
  async cancel(
    filter: RunningFilter,
    { name, deadlineMs }: { readonly name?: string; readonly deadlineMs: number },
  ): Promise<RunningList> {
    const first = name === undefined ? undefined : this.#remembered.get(name);
    if (first !== undefined && first.selector !== JSON.stringify(filter)) {
      const message = "Cannot use the Idempotency-Key: it was used for a different cancellation";
      throw new RequestError("idempotency_mismatch", message);
    }
    const question = { filter, limit: cancelledShownCountMax, cancels: true, name };
    const answers = await this.#ask(question, deadlineMs);
    const cursors = new Set(answers.values().flatMap(({ cursors }) => cursors));
    // Even after the deadline: the pins are gone, and their lists must not take new ones.
    if (cursors.size > 0) await this.#cursors.ask([...cursors], this.#soon(Infinity));
    return this.#merge(answers, question);
  }

  /** This node answers first, so that a silent member does not delay a cancellation here. */
  async #ask(question: Question, deadlineMs: number): Promise<ReadonlyMap<string, Answer>> {
    const { context } = this.#host;
    const [own, others] = await Promise.all([
      this.#answerOnce(question),
      askMembers<Answer>(context, { kind, question, deadlineMs: this.#soon(deadlineMs) }),
    ]);
    return new Map([[context.config.nodeName, own], ...others]);
  }

  #soon(deadlineMs: number): number {
    return Math.min(deadlineMs, this.#host.context.clock.monotonicMs() + askMsMax);
  }

  #merge(answers: ReadonlyMap<string, Answer>, { limit, node }: Question): RunningList {
    const complete = new Map([...answers].filter(([, { isPartial }]) => !isPartial));
    const missingNodes = this.#question.missingFrom(complete)
      .filter((name) => node === undefined || name === node);
    return { ...firstOf([...answers.values()], limit), missingNodes };
  }

  #answerOnce(question: Question): Promise<Answer> {
    const { name } = question;
    if (name === undefined) return this.#answer(question);
    const remembered = this.#remembered;
    const { answer } = remembered.getOrInsertComputed(name, () => ({
      selector: JSON.stringify(question.filter),
      answer: this.#answer(question),
    }));
    const [oldest] = remembered.keys();
    if (remembered.size > rememberedCountMax) remembered.delete(oldest);
    return answer;
  }

  async #answer({ filter, limit, cancels, node: wanted }: Question): Promise<Answer> {
    const { running, fronts, context: { config: { nodeName: node } } } = this.#host;
    if (wanted !== undefined && wanted !== node) {
      return { requests: [], count: 0, cursors: [], isPartial: false };
    }
    const question = { filter, limit, cancels, watchPins: this.#watchPins() };
    const threads = [
      ["main", running.answer(question)] as const,
      ...await fronts?.running(question) ?? [],
    ];
    const answers = threads.flatMap(([thread, answer]) =>
      answer === undefined
        ? []
        : { ...answer, requests: answer.requests.map((one) => ({ ...one, node, thread })) }
    );
    return {
      ...firstOf(answers, limit),
      cursors: answers.flatMap(({ cursors }) => cursors),
      isPartial: answers.length < threads.length,
    };
  }

  #watchPins(): RunningQuestion["watchPins"] {
    const { cluster, database } = this.#host.context;
    const pins = new Map<string, number>();
    for (const { kind, owner, version } of cluster.holdsData ? database.holders() : []) {
      if (kind === "watch") pins.set(owner, Math.min(version, pins.get(owner) ?? Infinity));
    }
    return [...pins];
  }
}

function firstOf(
  answers: readonly Pick<Answer, "requests" | "count">[],
  limit: number,
): Pick<RunningList, "requests" | "count"> {
  return {
    requests: answers.flatMap(({ requests }) => requests)
      .sort((left, right) => rankOf(left) - rankOf(right) || right.ageMs - left.ageMs).slice(
        0,
        limit,
      ),
    count: answers.reduce((sum, { count }) => sum + count, 0),
  };
}

function rankOf({ kind, holdsBack }: RunningView): number {
  return isIdle(kind, holdsBack !== null) ? 1 : 0;
}
