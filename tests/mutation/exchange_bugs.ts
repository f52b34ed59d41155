/**
 * Bugs that are easy to make in the exchange of links.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const bug = (name: string, file: string, [find, replace, test = file]: string[]): PlantedBug => ({
  name: `exchange: ${name}`,
  file: `server/links/${file}.ts`,
  find,
  replace,
  tests: [`tests/server/links/${test}_test.ts`],
});

/** The table. */
export const exchangeBugs: readonly PlantedBug[] = [
  bug("a copy leaves keys that the giver has let go", "taker", [
    "[...changes, ...gone.changes]",
    "changes",
  ]),
  bug("a copy sends equal buckets", "giver", ["own[at]?.sum === sum &&", "false &&", "taker"]),
  bug("nothing is doubted", "giver", ["...bounds, doubted }", "...bounds }", "taker"]),
  bug("a copy outlives another join", "taker", ["if (hasLearnt(", "if (false && hasLearnt("]),
  bug("a page may touch any key", "taker", [
    "within(page.knowledge, version === 0 ? [] : covered)",
    "page.knowledge",
  ]),
  bug("a mesh sends each write four times", "giver", ["join === undefined", "true"]),
  bug("a setback is not looked for", "setbacks", ["version === 0 ||", "true ||"]),
  bug("the first peer is given to at once", "setbacks", [">= waitMs;", ">= 0;"]),
  bug("a silent peer is forgotten", "setbacks", ["if (mayBeStart &&", "if (false &&"]),
  bug("an idle cluster takes itself for a clone", "setbacks", [
    "isSuccessor ? last",
    "false ? last",
  ]),
  bug("a recovery goes unnoticed", "setbacks", ["!before.names.includes(one)", "!one"]),
  bug("a recovery trusts its knowledge", "taker", ["states.isLender(link) ? [] :", "", "setbacks"]),
  bug("a recovered cluster gives at once", "peer", [
    "name === this.name && ask.knowledge.length === 0",
    "true",
    "setbacks",
  ]),
  bug("a clone claims what its twin wrote", "setbacks", ["missing < this.#beganMicros &&", ""]),
  bug("a clone that was cut off does", "setbacks", ["last - givenAt < ungivenMicrosMax", "true"]),
  bug("a second start hides the first", "setbacks", ["isLater && starts", "false && starts"]),
  bug("only the first echo counts", "setbacks", ["after < setBack.after ?", "false ?"]),
  bug("no start is shared", "setbacks", ["starts?.includes(start.at) === false", "true"]),
  bug("a check spares what a taker wrote", "comparison", [
    'link.direction === "in"',
    "false",
    "peer",
  ]),
  bug("a page of a recovered giver removes", "taker", ["(page.mayLack)", "(false)", "setbacks"]),
  bug("pages fail in silence", "peer", ["this.#stuck ?? heard?.head.stuck", "this.#stuck"]),
  bug("a restored cluster answers", "orders", [
    "?? states.identity) !== states.identity",
    "?? 0) < 0",
  ]),
  bug("clocks are trusted", "work", ["Math.abs(middle - before) > skewMicros", "false"]),
  bug("a check names keys on their way", "comparison", ["mine?.isTold || theirs?.isTold ||", ""]),
  bug("a copy has nothing left", "peer", ["asked.piece?.start :", '"~" :']),
  bug("a peer may repeat its token", "message", ["peer?.token ?", "false ?", "dialer"]),
  bug("a link that runs is away", "holds", ["!isRunning &&", "", "work"]),
  bug("a copy lies above what was given", "giver", ["await this.#mark(link, version);", ""]),
  bug("a pause stays on one side", "peer", ["...isLater && { terms },", ""]),
];
