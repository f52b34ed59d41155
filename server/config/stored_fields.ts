/**
 * The settings that `cluster-settings` stores, as the scopes in `fields.ts` declare them.
 *
 * @module
 */
import type { ConfigField } from "./field.ts";
import { configFields, type DeclaredField } from "./fields.ts";

/** The name of such a setting. */
export type StoredFieldName = Exclude<
  Extract<DeclaredField, { scope: "stored" }>,
  { isBackupPolicy: true }
>["name"];

/** The declaration of such a setting. */
export type StoredField = ConfigField & { readonly name: StoredFieldName };

/** In the order of the declaration. */
export const storedFields: readonly StoredField[] = configFields.filter(
  (field): field is StoredField => field.scope === "stored" && field.isBackupPolicy !== true,
);

/** The settings that take the members' largest value while none is stored. */
export const safestNames: readonly string[] = configFields
  .filter(({ safest }) => safest === "largest").map(({ name }) => name);
