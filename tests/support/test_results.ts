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
}

/** Returns the results in a report. Deno escapes `<`, `>` and `"` in all text. */
export function readResults(report: string): TestResult[] {
  const cases = report.matchAll(/<testcase( [^>]*?)(?:\/>|>(.*?)<\/testcase>)/gs);
  return [...cases].map(([, attributes, body = ""]) => {
    const attribute = (name: string) =>
      new RegExp(` ${name}="([^"]*)"`).exec(attributes)?.[1] ?? "";
    return {
      name: attribute("name").replace(/ \[tests\/\S+\]/, "").replaceAll("&gt;", ">")
        .replaceAll("&apos;", "'"),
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
