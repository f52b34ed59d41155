import { deepEqual } from "node:assert/strict";

const client = new URL("../../../client/mod.ts", import.meta.url);

/** Runs a program whose worker lacks permission. Returns its exit code, whether it said why, and its output. */
async function run(rest: string) {
  const program = `
    import { connect } from "${client}";
    const fetch = async () => Response.json({ code: "forbidden", detail: "No permission" }, { status: 403 });
    const { promise, resolve: onError } = Promise.withResolvers();
    const { done } = connect("http://test", { fetch }).queue("q").work(() => {}, { onError });
    const later = promise.then(() => new Promise((resolve) => setTimeout(resolve, 1)));
    ${rest}`;
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", "--no-config", program],
  }).output();
  const [output, errors] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes).trim());
  return [code, errors.includes("the worker of queue q has ended: No permission"), output];
}

Deno.test("a worker that ends unobserved says why, and its process finishes its other work and fails", async () => {
  deepEqual(await run(`await later; console.log("other work");`), [1, true, "other work"]);
});

Deno.test("a program that handles the end of its worker, even later, decides its own exit code", async () => {
  const handling = `try { await done; } catch ({ code }) { console.log(code); }`;
  deepEqual(await run(handling), [0, false, "denied"]);
  deepEqual(await run(`await later; ${handling}`), [0, true, "denied"]);
});
