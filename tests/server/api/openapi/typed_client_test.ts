/**
 * A program that uses openapi-typescript and openapi-fetch compiles without casts, and works.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { lockedSeparately } from "../../../support/lockfile.ts";
import { withNode } from "../../cli/harness.ts";

const generator = `
import generate, { astToString } from "npm:openapi-typescript@7.13.0";

const document = await Deno.readTextFile("openapi.json");
await Deno.writeTextFile("schema.ts", astToString(await generate(JSON.parse(document))));
`;

const program = (isFlat: boolean) => `
import createClient from "npm:openapi-fetch@0.17.0";
import type { operations, paths } from "./schema.ts";

export type EarlierIds = operations["putItem" | "takeItem" | "keepItem" | "endItem"];

const api = createClient<paths>({ baseUrl: Deno.args[0] });
const params = { path: { key: "my docs/a" } };
await api.PUT("/v1/kv/{key}", { params, body: { n: 1, tags: [] } });
await api.PATCH("/v1/kv/{key}", { params, body: { n: 2 } });
await api.PATCH("/v1/kv/{key}", { params, body: [{ op: "add", path: "/tags/-", value: "x" }] });

const query = { prefix: "my docs/", where: ["n=2", "tags=x"] };
const { data: page } = await api.GET("/v1/kv", { params: { query } });
${
  isFlat
    ? ""
    : 'if (!page || !("entries" in page && "cursor" in page)) throw new Error("No page");'
}
const entries = ${isFlat ? "page?.entries?" : "page.entries"}.map(({ key, value }) => [key, value]);
const cursor: string | null | undefined = page?.cursor;
export const isTyped: "misspelt" extends keyof NonNullable<typeof page> ? never : true = true;
const { data: totals } = await api.GET("/v1/kv", { params: { query: { ...query, sum: "n" } } });
${isFlat ? "" : 'if (!totals || !("sum" in totals)) throw new Error("No totals");'}

const queue = "my team/mail";
await api.POST("/v1/queue/{queue}", { params: { path: { queue } }, body: { to: "ada" } });
const { data: job } = await api.POST("/v1/queue/{queue}/take", { params: { path: { queue } } });
if (${isFlat ? "!job?.id" : '!job || !("id" in job)'}) throw new Error("No job was taken");
const { data: kept, error } = await api.PUT("/v1/queue/{queue}/{id}", {
  params: { path: { queue, id: job.id }, query: { for: "1m" } },
});
if (error) throw new Error(error.detail);
const { data: ack } = await api.DELETE("/v1/queue/{queue}/{id}", {
  params: { path: { queue, id: kept.id } },
});
console.log(JSON.stringify([entries, cursor, totals?.sum?.n, job.value, ack?.deleted]));
`;

for (const path of ["/openapi.json", "/openapi.json?flat"]) {
  Deno.test(`openapi-fetch patches, lists and acknowledges without casts, from ${path}`, async () => {
    await withNode(async (_run, { url }, cwd) => {
      const run = async (source: string, check: string): Promise<string> => {
        await Deno.writeTextFile(`${cwd}/main.ts`, source);
        const args = ["run", ...lockedSeparately, check, "-A", "main.ts", url];
        const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd })
          .output();
        ok(success, new TextDecoder().decode(stderr));
        return new TextDecoder().decode(stdout);
      };
      await Deno.writeTextFile(
        `${cwd}/openapi.json`,
        await (await fetch(`${url}${path}`)).text(),
      );
      await run(generator, "--no-check");
      deepEqual(JSON.parse(await run(program(path.endsWith("flat")), "--check")), [
        [["my docs/a", { n: 2, tags: ["x"] }]],
        null,
        2,
        { to: "ada" },
        true,
      ]);
    });
  });
}
