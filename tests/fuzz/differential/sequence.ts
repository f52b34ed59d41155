/**
 * Generates a sequence while a default node executes it, so that requests can use earlier results.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { type Declaration, inputsOf } from "./declarations.ts";
import { Dice } from "./dice.ts";
import { isGenerated } from "./intended.ts";
import { drawRequest, type Sources } from "./requests.ts";
import { Results } from "./results.ts";
import { type Exchange, run } from "./run.ts";
import type { Setup } from "./setups.ts";
import { partAt, type Reply, type Step } from "./step.ts";
import { type Theme, themes } from "./themes.ts";

/** Returns the theme of a seed. */
export function themeOf(seed: number): Theme {
  return themes[seed % themes.length];
}

/** Returns the sequence of a seed, with the responses of the default node. */
export async function generate(reference: Setup, seed: number): Promise<Exchange[]> {
  const routes = reference.declarations.filter(isGenerated);
  const sources = { dice: new Dice(seed), results: new Results(), theme: themeOf(seed) };
  const { dice, results } = sources;
  const discarded = new Set<Step>();
  const exchanges = await run(reference, function* (replies) {
    let id = 0;
    for (const { route, wanted, isOpening } of plan(routes, sources)) {
      // Most refused requests are drawn again. They have changed nothing, so the sequence can omit them.
      for (let triesLeft = wanted ? 8 : 3;; triesLeft--) {
        const drawn = drawRequest(route, { ...sources, wanted });
        const step = { ...drawn.step, id: ++id };
        if (wanted && !step.inputs?.includes(`${route.operation} ${wanted}`)) {
          if (triesLeft > -200) continue;
        }
        yield step;
        const reply = replies.get(id) as Reply;
        if (triesLeft > 0 && isRefused(step, reply) && (wanted || isOpening || dice.chance(0.7))) {
          discarded.add(step);
          continue;
        }
        results.add({ step, reply }, drawn.subject);
        break;
      }
      const next = dice.chance(0.08)
        ? dice.recent(results.repeatable)
        : dice.chance(0.4) && results.continuations.pop();
      if (!next) continue;
      const step = { ...next, id: ++id };
      yield step;
      if (step.method === "GET") results.add({ step, reply: replies.get(id) as Reply }, "");
    }
  });
  return exchanges.filter(({ step }) => !discarded.has(step));
}

/** Returns the inputs that the theme without favorites sends. One that most routes share is sent to only one. */
export function touredInputs(routes: readonly Declaration[]): string[] {
  const byName = Map.groupBy(routes.flatMap(inputsOf), (input) => input.split(" ").at(-1));
  return [...byName.values()].flatMap((all) => all.length > routes.length / 2 ? all[0] : all);
}

function* plan(
  routes: readonly Declaration[],
  { dice, theme }: Sources,
): Generator<{ route: Declaration; wanted?: string; isOpening?: true }> {
  const named = (name: string): Declaration => {
    const route = routes.find(({ operation }) => operation === name);
    ok(route, `No route has the operation ${name}`);
    return route;
  };
  for (const name of theme.opening) yield { route: named(name), isOpening: true };
  for (let count = theme.opening.length; count < theme.stepCount; count++) {
    yield { route: dice.chance(0.08) ? dice.pick(routes) : named(dice.pick(theme.favorites)) };
  }
  const left = theme.favorites.length === 0 ? touredInputs(routes) : [];
  while (left.length > 0) {
    const [name, wanted] = left.splice(dice.below(left.length), 1)[0].split(" ");
    yield { route: named(name), wanted };
  }
}

function isRefused({ headers }: Step, { status, body }: Reply): boolean {
  // This failure depends on stored values.
  if (status === 400 && partAt(body, "key") !== undefined) return false;
  // The longest idempotency key is shared, so its record affects later requests.
  return [400, 404].includes(status) && !String(headers?.["Idempotency-Key"]).includes("«x");
}
