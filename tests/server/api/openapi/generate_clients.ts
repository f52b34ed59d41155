/**
 * A program that generates clients from the OpenAPI documents in its working directory. It runs with the lockfile
 * `tests/packages.lock`.
 *
 * @module
 */
import { importPackage } from "../../../client/package_run.ts";

// hey-api needs it as a peer dependency.
await importPackage("typescript@5.9.3");
const { generate } = await importPackage("orval@8.53.0");
const { createClient } = await importPackage("@hey-api/openapi-ts@0.99.0");

// These are the settings that docs/reference/generated-clients.md gives.
const output = { client: "fetch", urlEncodeParameters: true, headers: true };
await generate(
  { input: "./openapi.json", output: { ...output, target: "./orval.ts" } },
  Deno.cwd(),
);
await generate({
  input: "./all.json",
  output: { ...output, target: "./orval_all.ts", override: { splitByContentType: true } },
}, Deno.cwd());
await createClient({
  input: "./openapi.json",
  output: { path: "./hey", module: { extension: ".ts" } },
  logs: { level: "silent", file: false },
});
