/**
 * Runs cases against a node with a real memory limit.
 *
 * @module
 */
import { print } from "../gate/processes.ts";
import { type Outcomes, runCase } from "./burst.ts";
import { pauseMsMax } from "./case.ts";
import { casesOf } from "./cases.ts";
import { datasetsOf } from "./datasets.ts";
import { outcomeFailures } from "./exceptions.ts";
import { Fixture } from "./fixture.ts";
import { LimitedNode, type LimitedNodeOptions } from "./limited_node.ts";

export const workerCounts: readonly number[] = [0, 2];

/** Prints a line for each case that matches, and returns the lines of those that failed. */
export async function runLimited(filter: RegExp, options: LimitedNodeOptions): Promise<string[]> {
  const cases = casesOf(datasetsOf(1)).filter(({ name }) => filter.test(name));
  if (cases.length === 0) return [`No case matches ${filter}`];
  await using subject = new LimitedNode(options);
  await subject.start();
  const fixture = new Fixture(subject);
  const failed: string[] = [];
  for (const one of cases) {
    const startMs = subject.workMs();
    const outcomes = await runCase(one, {
      subject,
      fixture,
      concurrency: 48,
      sentBytesMax: 200e6,
      workMs: 400,
    })
      .catch((error): Outcomes => ({ [`${error}`.slice(0, 300)]: 1 }));
    // A kill closes the connections before the process is known to have ended.
    if (Object.keys(outcomes).some((outcome) => outcome.startsWith("TypeError"))) {
      await subject.sleep(1_000);
    }
    const { memoryBytes, pauseMs, wallPauseMs } = subject.takePeaks();
    const failures = [
      ...subject.ending === undefined ? outcomeFailures(one.name, outcomes) : [subject.ending],
      ...pauseMs > pauseMsMax ? ["long pause"] : [],
    ];
    const line = `${one.name}: ${Math.round(memoryBytes / 2 ** 20)} MiB, ` +
      `pause ${pauseMs} ms (wall ${wallPauseMs}), work ${
        Math.round(subject.workMs() - startMs)
      } ms ` +
      JSON.stringify(outcomes) + failures.map((failure) => ` FAILED: ${failure}`).join("");
    print(line);
    if (failures.length > 0) failed.push(line);
    if (subject.ending !== undefined) await subject.start();
  }
  return failed;
}
