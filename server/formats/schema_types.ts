/**
 * Derives the TypeScript type of a response from its JSON Schema.
 *
 * @module
 */
import type { JsonSchema } from "./fields.ts";

declare const valueType: unique symbol;
declare const fieldNames: unique symbol;

/** A schema that carries the type of its values. The property exists only for the compiler. */
export type Schema<Value> = JsonSchema & { readonly [valueType]?: readonly [Value] };

/**
 * The type of the values of a schema, or of a type name such as `"string|null"`. A schema whose literal type was lost,
 * such as a plain `JsonSchema`, has no values: otherwise it would accept any response.
 */
export type TypeOf<Given> = Given extends `${infer Name}|null` ? TypeOf<Name> | null
  : Given extends keyof NamedTypes ? NamedTypes[Given]
  : Given extends string ? never
  : typeof valueType extends keyof Given ? Given extends Schema<infer Value> ? Value : never
  : Given extends { readonly const: infer Value } ? Value
  : Given extends { readonly enum: readonly (infer Value)[] } ? Value
  : Given extends { readonly anyOf: readonly (infer One)[] } ? TypeOf<One>
  : Given extends { readonly additionalProperties: infer Each extends object }
    ? Readonly<Record<string, TypeOf<Each>>>
  : Given extends { readonly type: infer Names }
    ? TypeOf<Names extends readonly (infer Name)[] ? Name : Names>
  : keyof Given extends "description" ? unknown
  : never;

/** The type of an object with these property schemas. A name that ends in `?` is optional. */
export type ObjectOf<Properties> =
  & { readonly [Name in keyof Properties as Exclude<Name, `${string}?`>]: TypeOf<Properties[Name]> }
  & {
    readonly [Name in keyof Properties as Name extends `${infer Bare}?` ? Bare : never]?: TypeOf<
      Properties[Name]
    >;
  }
  // Without this, a schema with more fields would be a subtype of one with fewer.
  & { readonly [fieldNames]?: keyof Properties };

/** JSON that a hot path writes by hand. The compiler cannot check it, so each cast to this type needs a test. */
export type Json<Body> = (string | Uint8Array<ArrayBuffer>) & { readonly [valueType]: Body };

/**
 * `Given`, unless it has a field at any depth that `Body` lacks. The compiler's own check of excess properties
 * ignores variables and spread objects.
 */
export type Exact<Given, Body> = Given & Fits<Given, Body>;

/** Adds nothing to the type of a parameter if `Given` is a `Body` without further fields. Otherwise no argument fits. */
export type Fits<Given, Body> = NoInfer<
  [Given] extends [Body]
    ? [Excess<Given, Body>] extends [never] ? unknown : { notInSchema: Excess<Given, Body> }
    : { expected: Body }
>;

type Excess<Given, Body> = unknown extends Body ? never
  : Given extends readonly (infer Item)[] ? Excess<Item, Extract<Body, readonly unknown[]>[number]>
  : Given extends object ? UnlessOneFits<ExcessByAlternative<Given, Body>>
  : never;

type ExcessByAlternative<Given, Body> = Body extends unknown
  ? Given extends Body ? [ExcessFields<Given, Body, keyof Given & string>] : never
  : never;

type ExcessFields<Given, Body, Name extends keyof Given> = [keyof Body] extends [never] ? never
  : Name extends keyof Body ? Excess<Given[Name], Body[Name]>
  : Given[Name] extends undefined ? never
  : Name;

type UnlessOneFits<Found extends [unknown]> = [Extract<Found, [never]>] extends [never] ? Found[0]
  : never;

interface NamedTypes {
  string: string;
  integer: number;
  number: number;
  boolean: boolean;
  object: object;
  array: readonly unknown[];
  null: null;
}
