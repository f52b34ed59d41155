/**
 * Reads the reports of `deno test --junit-path`.
 *
 * @module
 */

/** The result of a test or a step. */
export interface TestResult {
  /** Without the path that a shared isolate appends. */
  readonly name: string;
  /** The file that declares it, from the root of the project. */
  readonly path: string;
  /** The line of the declaration, from 1. */
  readonly line: number;
  readonly outcome: "passed" | "failed" | "ignored";
  readonly isStep: boolean;
  readonly seconds: number;
}

const entities: Readonly<Record<string, string>> = {
  lt: "<",
  gt: ">",
  amp: "&",
  apos: "'",
  quot: '"',
};

/** Returns the results in a report. Deno escapes `<`, `>` and `"` in all text. */
export function readResults(report: string): TestResult[] {
  const cases = report.matchAll(/<testcase( [^>]*?)(?:\/>|>(.*?)<\/testcase>)/gs);
  // A step is named "test > step". It follows its test, unless another file declares it.
  const names = new Set<string>();
  return [...cases].map(([, attributes, body = ""]) => {
    const attribute = (name: string) =>
      new RegExp(` ${name}="([^"]*)"`).exec(attributes)?.[1] ?? "";
    const name = attribute("name").replaceAll(/&(\w+);/g, (_, entity) => entities[entity]);
    const isStep = name.matchAll(/ > /g).some(({ index }) => names.has(name.slice(0, index))) ||
      name.includes("_test.ts] > ");
    names.add(name);
    return {
      name: name.replace(/ \[tests\/\S+\]/, ""),
      isStep,
      seconds: Number(attribute("time")),
      path: attribute("classname").replace(/^\.\//, ""),
      line: Number(attribute("line")),
      outcome: /<(failure|error)/.test(body)
        ? "failed"
        : /<skipped/.test(body)
        ? "ignored"
        : "passed",
    };
  });
}
