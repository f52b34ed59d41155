/**
 * The routes that a node declares, read from its OpenAPI document.
 *
 * @module
 */

/** The parts of a JSON Schema that requests are generated from. References are resolved. */
export interface Schema {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly maxItems?: number;
  readonly maxLength?: number;
  readonly minimum?: number;
  readonly maximum?: number;
}

/** A route. */
export interface Declaration {
  readonly operation: string;
  readonly tag: string;
  readonly method: string;
  readonly path: string;
  readonly parameters: readonly Parameter[];
  /** By media type. */
  readonly bodies: Content;
  readonly responseTypes: readonly string[];
}

interface Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly required?: boolean;
  readonly schema: Schema;
}

type Content = Readonly<Record<string, { readonly schema: Schema }>>;

interface Operation {
  readonly operationId: string;
  readonly tags: readonly string[];
  readonly parameters: readonly Parameter[];
  readonly requestBody?: { readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>;
}

/** Returns the routes in the text of an OpenAPI document. */
export function declarationsOf(text: string): Declaration[] {
  const { paths, components } = JSON.parse(text);
  const resolved = <Part>(part: Part): Part =>
    JSON.parse(
      JSON.stringify(part),
      (_, value) => value?.$ref ? resolved(components.schemas[value.$ref.split("/")[3]]) : value,
    );
  return Object.entries<Record<string, Operation>>(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, one]) => ({
      operation: one.operationId,
      tag: one.tags[0],
      method: method.toUpperCase(),
      path,
      parameters: resolved(one.parameters),
      bodies: resolved(one.requestBody?.content ?? {}),
      responseTypes: Object.keys(one.responses[200]?.content ?? {}),
    }))
  );
}

/** Names a route and its parameters, headers, body types and fields, as in `putKey` and `putKey ttl`. */
export function inputsOf({ operation, parameters, bodies }: Declaration): string[] {
  const names = [
    ...parameters.map(({ name }) => name),
    ...Object.keys(bodies),
    ...Object.values(bodies).flatMap(({ schema }) => fieldsOf(schema)),
  ];
  return [operation, ...new Set(names.map((name) => `${operation} ${name}`))];
}

function fieldsOf({ properties = {}, anyOf = [], oneOf = [], items }: Schema): string[] {
  const parts = [...Object.values(properties), ...anyOf, ...oneOf, ...items ? [items] : []];
  return [...Object.keys(properties), ...parts.flatMap(fieldsOf)];
}
