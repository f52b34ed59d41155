import { deepEqual, ok } from "node:assert/strict";
import { harness } from "../support/server/harness.ts";

interface Operation {
  readonly parameters?: readonly { readonly in: string; readonly name: string }[];
}

/** The API reference, and the pages to which it leaves some of its routes. */
const pages = ["api.md", "generated-clients.md", "running-requests.md", "tenants.md"];

Deno.test("the reference names every query parameter and request header of the API", async () => {
  const text = pages.map((page) =>
    Deno.readTextFileSync(new URL(`../../docs/reference/${page}`, import.meta.url))
  ).join("\n");
  const { paths }: { paths: Record<string, Record<string, Operation>> } =
    await (await harness().send("GET", "/openapi.json")).json();
  const names = new Set(
    Object.values(paths).flatMap((methods) => Object.values(methods))
      .flatMap(({ parameters = [] }) => parameters)
      .filter((parameter) => parameter.in !== "path")
      .map(({ name }) => name),
  );
  ok(names.has("prefix"));
  const isNamed = (name: string): boolean =>
    new RegExp(`[\`?&]${RegExp.escape(name)}(?![\\w-])`, "i").test(text);
  deepEqual([...names].filter((name) => !isNamed(name)), []);
});
