/**
 * Attributes tests to their own file when several files share an isolate (`together.ts`).
 *
 * Deno reports a test under the isolate's entry point, and locates it at the caller of `Deno.test`,
 * which may be a shared helper. While a file loads, `Deno.test` is therefore replaced with a wrapper
 * that appends ` [path]` to the reported name and sets the location. `--filter` sees that suffix too.
 *
 * @module
 */

type TestFunction = Deno.TestDefinition["fn"];
type TestArgument = string | TestFunction | Partial<Deno.TestDefinition>;

/** Deno reports this property of a test function, `url:line:column`, instead of the call site. */
const location = Symbol.for("Deno.test.location");

/** Imports a test file. If it throws, that is one failed test, and the other files still run. */
export async function importTests(url: string, path: string): Promise<void> {
  const original = Deno.test;
  const wrap = (register: (test: Deno.TestDefinition) => void) => (...args: TestArgument[]) => {
    const test = definitionOf(args);
    // Long tests seed their cases with the name, so it must be the same as when the file runs alone.
    const fn: TestFunction = (context) => test.fn({ ...context, name: test.name, origin: url });
    Object.assign(fn, { [location]: callSiteIn(url) });
    register({ ...test, name: `${test.name} [${path}]`, fn });
  };
  const variants = { only: wrap(original.only), ignore: wrap(original.ignore) };
  Object.assign(Deno, { test: Object.assign(wrap(original), original, variants) });
  try {
    await import(url);
  } catch (cause) {
    reportLoadFailure(new Error(`Cannot load ${path}`, { cause }));
  } finally {
    Object.assign(Deno, { test: original });
  }
}

/** Normalizes the overloads of `Deno.test`. */
function definitionOf(args: readonly TestArgument[]): Deno.TestDefinition {
  const options = args.find((arg) => typeof arg === "object");
  const fn = args.find((arg): arg is TestFunction => typeof arg === "function") ?? options?.fn;
  const name = args.find((arg) => typeof arg === "string") ?? options?.name ?? fn?.name;
  if (fn === undefined || !name) throw new TypeError("A test needs a name and a function");
  return { ...options, name, fn };
}

/** Returns the innermost stack position in a file, or its first line if it is not on the stack. */
function callSiteIn(url: string): string {
  const position = new Error().stack?.split(url)[1]?.match(/^:\d+:\d+/)?.[0];
  return url + (position ?? ":1:1");
}

function reportLoadFailure(error: Error): void {
  const fail = (): never => {
    removeEventListener("unload", fail);
    throw error;
  };
  Deno.test("the file loads", fail);
  // A filter that excludes that test must not hide the failure.
  addEventListener("unload", fail);
}
