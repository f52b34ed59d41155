/**
 * Derives the TypeScript type of a response from its JSON Schema.
 *
 * @module
 */
import type { JsonSchema } from "./fields.ts";

declare const valueType: unique symbol;

/** A schema that carries the type of its values. The property exists only for the compiler. */
export type Schema<Value> = JsonSchema & { readonly [valueType]?: readonly [Value] };

/** The type of the values of a schema, or of a type name such as `"string|null"`. Otherwise it is `unknown`. */
export type TypeOf<Given> = Given extends `${infer Name}|null` ? TypeOf<Name> | null
  : Given extends keyof NamedTypes ? NamedTypes[Given]
  : Given extends { readonly const: infer Value } ? Value
  : Given extends { readonly enum: readonly (infer Value)[] } ? Value
  : Given extends { readonly type: infer Names }
    ? TypeOf<Names extends readonly (infer Name)[] ? Name : Names>
  : Given extends { readonly [valueType]?: readonly [infer Value] } ? Value
  : unknown;

/** The type of an object with these property schemas. A name that ends in `?` is optional. */
export type ObjectOf<Properties> =
  & { readonly [Name in keyof Properties as Exclude<Name, `${string}?`>]: TypeOf<Properties[Name]> }
  & {
    readonly [Name in keyof Properties as Name extends `${infer Bare}?` ? Bare : never]?: TypeOf<
      Properties[Name]
    >;
  };

interface NamedTypes {
  string: string;
  integer: number;
  number: number;
  boolean: boolean;
  object: object;
  null: null;
}
