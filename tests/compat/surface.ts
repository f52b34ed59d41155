/**
 * Lists the public surface of this checkout. `surface.txt` has that of the previous release, and this program replaces it
 * when a release is made:
 *
 * ```
 * deno run -A tests/compat/surface.ts
 * ```
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { Command } from "commander";
import manifest from "../../deno.json" with { type: "json" };
import { environmentNameOf } from "../../server/config/field.ts";
import { configFields } from "../../server/config/fields.ts";
import { problemKinds } from "../../server/formats/errors.ts";
import { metricCatalog } from "../../server/telemetry/metric_catalog.ts";
import { harness } from "../support/server/harness.ts";
import { readTree } from "../lint/tree.ts";
import { locked } from "../support/lockfile.ts";
import { etcdEntries } from "./etcd_surface.ts";
import { program } from "../server/cli/loaded_program.ts";

const root = new URL("../../", import.meta.url);
const listUrl = new URL("surface.txt", import.meta.url);

/** The parts of a definition in the output of `deno doc --json` that are read here. */
interface Definition {
  readonly name?: string;
  readonly kind?: string;
  readonly optional?: boolean;
  readonly string?: string;
  readonly params?: readonly Definition[];
  readonly methods?: readonly Definition[];
  readonly properties?: readonly Definition[];
  readonly functionDef?: Definition;
  readonly tsType?: Definition;
  readonly value?: Definition | readonly Definition[];
}

interface Operation {
  readonly parameters?: readonly { readonly in: string; readonly name: string }[];
}

/** Returns the committed list. */
export function recordedSurface(): string[] {
  return Deno.readTextFileSync(listUrl).split(/\r?\n/).filter(Boolean);
}

/** Returns one entry for each thing that a program may rely on. */
export async function currentSurface(): Promise<Set<string>> {
  return new Set([
    ...await Array.fromAsync(exportEntries()),
    ...commandEntries(program, "ankylo"),
    ...configFields.flatMap((field) => [
      `setting ${field.name} ${environmentNameOf(field)}`,
      ...(field.choices ?? []).map((choice) => `setting ${field.name}=${choice}`),
    ]),
    ...await Array.fromAsync(httpEntries()),
    ...sourceEntries(),
    ...await etcdEntries(),
    ...Object.entries(problemKinds).map(([code, { status }]) => `error ${code} ${status}`),
    // metrics_test.ts checks that a node reports them.
    ...Object.entries(metricCatalog).map(([path, [kind, , name = path]]) =>
      `metric ankylo_${name}${kind === "counter" ? "_total" : ""} ${kind}`
    ),
  ]);
}

async function* exportEntries(): AsyncGenerator<string> {
  const args = ["doc", ...locked, "--json", ...Object.values(manifest.exports)];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd: root })
    .output();
  ok(success, new TextDecoder().decode(stderr));
  const { nodes } = JSON.parse(new TextDecoder().decode(stdout));
  for (const [module, path] of Object.entries(manifest.exports)) {
    for (const { name, declarations } of nodes[new URL(path, root).href].symbols) {
      for (const { declarationKind, def = {} } of declarations) {
        if (declarationKind !== "export") continue;
        yield `export ${module} ${name}`;
        // Only one of the modules that export a symbol has its definition.
        yield* memberEntries(def, `member ${name === "default" ? module : name}`);
      }
    }
  }
}

/** Yields members, accepted argument counts and the strings of a union. */
function* memberEntries(definition: Definition, path: string): Generator<string> {
  const { methods = [], properties = [], params, string, functionDef, tsType, value } = definition;
  if (string !== undefined) yield `${path} "${string}"`;
  if (params !== undefined) {
    const required = params.filter(({ optional, kind }) =>
      !optional && kind !== "assign" && kind !== "rest"
    );
    for (let count = required.length; count <= params.length; count++) yield `${path}(${count})`;
  }
  for (const member of [...methods, ...properties]) {
    yield `${path}.${member.name}`;
    yield* memberEntries(member, `${path}.${member.name}`);
  }
  for (const inner of [functionDef, tsType, value].flat()) {
    if (inner instanceof Object) yield* memberEntries(inner, path);
  }
}

function* commandEntries(command: Command, path: string): Generator<string> {
  yield `command ${path}`;
  for (const { short, long } of command.options) {
    for (const flag of [short, long]) if (flag !== undefined) yield `flag ${path} ${flag}`;
  }
  for (const inner of command.commands) {
    for (const name of [inner.name(), ...inner.aliases()]) {
      yield* commandEntries(inner, `${path} ${name}`);
    }
  }
}

/** Yields routes, parameters, and the response headers that a client gets without asking for them. */
async function* httpEntries(): AsyncGenerator<string> {
  const server = harness();
  const { paths } = await (await server.send("GET", "/openapi.json")).json();
  for (const [path, methods] of Object.entries<Record<string, Operation>>(paths)) {
    for (const [method, { parameters = [] }] of Object.entries(methods)) {
      const route = `${method.toUpperCase()} ${path.replaceAll(/\{.*?\}/g, "{}")}`;
      yield `route ${route}`;
      for (const one of parameters) if (one.in !== "path") yield `parameter ${route} ${one.name}`;
    }
  }
  const requests: readonly (readonly [string, string, object?])[] = [
    ["PUT", "/v1/kv/a?ttl=1h", {}],
    ["GET", "/v1/kv/a"],
    ["HEAD", "/v1/kv/a"],
    ["GET", "/v1/kv/missing"],
    ["GET", "/v1/kv"],
    ["GET", "/v1/history/a"],
    ["GET", "/v1/watch?prefix=a"],
    ["POST", "/v1/txn", { mutations: [{ op: "set", key: "b", value: 1 }] }],
    ["POST", "/v1/kv/a"],
    ["DELETE", "/v1/kv/a"],
  ];
  for (const [method, path, body] of requests) {
    const headers = { "content-type": "application/json" };
    const response = await server.send(method, path, { headers, body: JSON.stringify(body) });
    await response.body?.cancel();
    for (const name of response.headers.keys()) {
      yield `response ${method} ${path} ${response.status} ${name}`;
    }
  }
}

/** Yields what no table declares: conditional response headers, and the error codes of the command line. */
function* sourceEntries(): Generator<string> {
  for (const [path, text] of readTree(new URL("server/", root))) {
    if (!path.endsWith(".ts")) continue;
    for (
      const [, name] of text.matchAll(
        /headers\.append\(\s*"([a-z-]+)"/g,
      )
    ) {
      yield `header ${name}`;
    }
    for (const [, code] of text.matchAll(/new CliError\(\s*"(\w+)"/g)) yield `error ${code} cli`;
  }
}

if (import.meta.main) {
  const entries = await currentSurface();
  Deno.writeTextFileSync(listUrl, `${[...entries].sort().join("\n")}\n`);
}
