/**
 * Generates clients with Orval and hey-api, and gives both one calling convention.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { JsonSchema } from "../../../../server/formats/fields.ts";
import { lockedSeparately } from "../../../support/lockfile.ts";
import { harness } from "../../../support/server/harness.ts";

/** An operation of the OpenAPI document. */
export interface Operation {
  readonly operationId: string;
  readonly method: string;
  readonly path: string;
  readonly parameters: readonly {
    readonly name: string;
    readonly in: "path" | "query" | "header";
    readonly schema: JsonSchema;
    readonly example?: unknown;
  }[];
  readonly requestBody?: {
    readonly required?: true;
    readonly content: Readonly<Record<string, { readonly example?: unknown }>>;
  };
}

/** The arguments of an operation. */
export interface Call {
  readonly path?: Readonly<Record<string, unknown>>;
  readonly query?: Readonly<Record<string, unknown>>;
  readonly headers?: Readonly<Record<string, unknown>>;
  readonly body?: unknown;
  /** Further options for hey-api. */
  readonly options?: object;
}

/** Calls a generated function. `data` is what the client has decoded. */
export type Client = (
  name: string,
  call?: Call,
) => Promise<{ status: number; data: ReturnType<typeof JSON.parse> }>;

/** The generated clients. They call the global `fetch` with a path, or with a request for `origin`. */
export interface Generated {
  readonly operations: readonly Operation[];
  readonly orval: Client;
  /** From the document with all media types, with a function for each. */
  readonly orvalByType: Client;
  readonly heyApi: Client;
}

export const origin = "http://127.0.0.1";

/** Generates the clients in a directory and loads them. */
export async function generateClients(directory: string): Promise<Generated> {
  const documentOf = async (query: string) =>
    await (await harness().send("GET", `/openapi.json${query}`)).json();
  const document = await documentOf("");
  const all = await documentOf("?all_media_types");
  const valuePaths = ["/v1/kv/{key}", "/v1/queue/{queue}"];
  all.paths = Object.fromEntries(valuePaths.map((path) => [path, all.paths[path]]));
  await Deno.writeTextFile(`${directory}/openapi.json`, JSON.stringify(document));
  await Deno.writeTextFile(`${directory}/all.json`, JSON.stringify(all));
  const program = fileURLToPath(new URL("generate_clients.ts", import.meta.url));
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", ...lockedSeparately, "-A", program],
    cwd: directory,
  }).output();
  ok(success, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));

  const operations = Object.entries<Record<string, Operation>>(document.paths).flatMap((
    [path, methods],
  ) => Object.entries(methods).map(([method, operation]) => ({ ...operation, path, method })));
  const load = (file: string) => import(pathToFileURL(`${directory}/${file}`).href);
  const orvalOf = async (file: string): Promise<Client> => {
    const functions = await load(file);
    return (name, { path = {}, query, headers, body } = {}) => {
      const operation = operations.find(({ operationId }) => operationId === name.split("With")[0]);
      ok(operation, name);
      const hasQuery = operation.parameters.some((one) => one.in === "query");
      return functions[name](
        ...Object.values(path),
        ...operation.requestBody ? [body] : [],
        ...hasQuery ? [query] : [],
        headers,
      );
    };
  };
  const sdk = await load("hey/sdk.gen.ts");
  return {
    operations,
    orval: await orvalOf("orval.ts"),
    orvalByType: await orvalOf("orval_all.ts"),
    async heyApi(name, { options, ...call } = {}) {
      const { data, error, response, stream } = await sdk[name]({
        ...{ baseUrl: origin, sseMaxRetryAttempts: 1 },
        ...call,
        ...options,
      });
      if (stream === undefined) return { status: response.status, data: data ?? error };
      const { value } = await stream.next();
      await stream.return();
      return { status: 200, data: value };
    },
  };
}
