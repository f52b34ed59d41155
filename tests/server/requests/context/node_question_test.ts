import { deepEqual } from "node:assert/strict";
import { NodeQuestion } from "../../../../server/requests/context/node_question.ts";
import type { AppContext } from "../../../../server/requests/context/context.ts";

/** Returns the part of a context whose other nodes answer as `answers` says. */
function contextWith(answers: readonly (string | undefined)[]) {
  const handlers: ((source: number, message: Uint8Array) => Promise<Uint8Array>)[] = [];
  const members = answers.map((_, place) => ({ nodeId: place + 2, name: `node${place + 2}` }));
  const context = {
    config: { nodeName: "node1" },
    cluster: { members: () => [{ nodeId: 1, name: "node1" }, ...members] },
    peers: {
      handle: (_kind: string, handler: typeof handlers[0]) => void handlers.push(handler),
      isConnected: (nodeId: number) => nodeId !== 4,
      call(nodeId: number): Promise<Uint8Array> {
        const answer = answers[nodeId - 2];
        return answer === undefined
          ? Promise.reject(new Error("late"))
          : Promise.resolve(new TextEncoder().encode(answer));
      },
    },
  };
  return { context: context as unknown as AppContext, handlers };
}

Deno.test("NodeQuestion.ask() has the answers of those that tell, its own first", async () => {
  const { context } = contextWith(['"two"', undefined, '"away"', '"five"']);
  const question = new NodeQuestion(context, {
    kind: "x",
    answer: (word: string) => `own ${word}`,
  });
  deepEqual(
    [...await question.ask("hello", 1)],
    [["node1", "own hello"], ["node2", "two"], ["node5", "five"]],
  );
});

Deno.test("NodeQuestion answers others", async () => {
  const { context, handlers } = contextWith([]);
  new NodeQuestion(context, { kind: "x", answer: (word: string | null) => [word] });
  const [handle] = handlers;
  const answers = ["null", '"a"'].map(async (text) =>
    new TextDecoder().decode(await handle(2, new TextEncoder().encode(text)))
  );
  deepEqual(await Promise.all(answers), ["[null]", '["a"]']);
});
