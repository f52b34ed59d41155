/**
 * Sends generated sequences of requests to a default node and to every other setup, and compares the results.
 *
 * @module
 */
import { deepEqual, fail } from "node:assert/strict";
import { defaultSeed } from "../../support/run_settings.ts";
import { isLongRun, isSweep, testSeed } from "../../support/share.ts";
import { differenceIn, report } from "./compare.ts";
import { gapsIn } from "./coverage.ts";
import type { Exchange } from "./run.ts";
import { generate, themeOf } from "./sequence.ts";
import { isAvailable, Setup, type SetupName, setupNames } from "./setups.ts";
import { themes } from "./themes.ts";

/** These differ most from a default node, and get every sequence. */
const thorough: readonly SetupName[] = ["previous release", "four shards"];
/** The gate leaves these to the sweep. */
const sweepOnly: readonly SetupName[] = ["follower", "router", "recommended HTTP/1.1"];
const seedCount = themes.length + 5;
const firstSeed = Math.abs(testSeed - defaultSeed) % 2 ** 32 * seedCount;

Deno.test("a request has the same result in every setup", { ignore: !isLongRun }, async (test) => {
  await using reference = await Setup.start("default");
  const sequences: Exchange[][] = [];
  const gaps = (): string[] =>
    testSeed === defaultSeed ? gapsIn(sequences.flat(), reference.declarations) : [];
  // Any change to a declaration changes the sequences, which may then need more seeds to reach a rare state.
  for (let at = 0; at < seedCount || at < 3 * seedCount && gaps().length > 0; at++) {
    sequences.push(await generate(reference, firstSeed + at));
  }
  await test.step({
    name: "the fixed seeds use every input and reach deep states",
    ignore: testSeed !== defaultSeed,
    fn: () => deepEqual(gaps(), []),
  });
  for (const name of setupNames) {
    const compare = async (): Promise<void> => {
      await using setup = await Setup.start(name);
      for (const [at, sequence] of sequences.entries()) {
        if (!isSelected(name, at)) continue;
        const found = await differenceIn(sequence, { reference, setup });
        if (found) fail(await report(found, { reference, setup }, firstSeed + at));
      }
    };
    // A fault that shows in every setup is shrunk only once.
    const ignore = !isAvailable(name) || (!isSweep && sweepOnly.includes(name));
    if (!await test.step({ name, ignore, fn: compare }) && !ignore) break;
  }
});

/** In the gate, the other setups each get the tour of every route, and divide the remaining themes. */
function isSelected(name: SetupName, at: number): boolean {
  if (thorough.includes(name)) return true;
  if (at >= themes.length) return false;
  const theme = themeOf(firstSeed + at);
  const others = setupNames.filter((other) => !thorough.includes(other));
  const divided = themes.filter(({ favorites }) => favorites.length > 0);
  return isSweep || !divided.includes(theme) ||
    others[divided.indexOf(theme) % others.length] === name;
}
