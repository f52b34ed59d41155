/**
 * `deno task differential`: compares the setups on fresh seeds for some minutes, or on one seed.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { print } from "../../gate/processes.ts";
import { differenceIn, report } from "./compare.ts";
import { generate, themeOf } from "./sequence.ts";
import { Setup, setupNames } from "./setups.ts";

const { values } = parseArgs({
  options: { minutes: { type: "string" }, seed: { type: "string" }, setup: { type: "string" } },
});
const minutes = Number(values.minutes ?? (values.seed === undefined ? NaN : 0));
const firstSeed = Number(values.seed ?? randomInt(2 ** 32));
const names = setupNames.filter((name) => new RegExp(values.setup ?? "").test(name));
if (!(minutes >= 0 && firstSeed >= 0 && Number.isSafeInteger(firstSeed)) || names.length === 0) {
  print("Usage: deno task differential --minutes N | --seed N [--setup PATTERN]");
  print(`Setups: ${setupNames.join(", ")}`);
  Deno.exit(2);
}

await using running = new AsyncDisposableStack();
const reference = running.use(await Setup.start("default"));
const starts = names.map(async (name) =>
  running.use(await Setup.start(name, minutes > 0 ? "20s" : undefined))
);
// If one fails, the others must be running before they can be stopped.
await Promise.allSettled(starts);
const setups = await Promise.all(starts);
const endMs = performance.now() + minutes * 60_000;
let [seed, requestCount, failureCount] = [firstSeed, 0, 0];
do {
  const sequence = await generate(reference, seed);
  requestCount += sequence.length;
  const differences = await Promise.all(
    setups.map((setup) => differenceIn(sequence, { reference, setup })),
  );
  const differing = names.filter((_, at) => differences[at] !== undefined);
  print(`Seed ${seed} (${themeOf(seed).name}): ${differing.join(", ") || "ok"}`);
  const at = names.indexOf(differing[0]);
  const first = differences[at];
  if (first !== undefined) {
    failureCount++;
    print(await report(first, { reference, setup: setups[at] }, seed));
  }
  seed++;
} while (performance.now() < endMs);
print(
  `${failureCount} of ${seed - firstSeed} sequences differed; ` +
    `${requestCount} requests to each of ${names.length} setups`,
);
Deno.exitCode = failureCount === 0 ? 0 : 1;
