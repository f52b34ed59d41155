/**
 * Values of the `Prefer` header that commands send. Every command loads this file, so it imports nothing.
 *
 * @module
 */

/** Gives a streamed list the parameters of `role_type.ts`. Releases before 0.5.0 ignore it. */
export const plainTypesPreference = "plain-types";

/** Also tells copies from receipts. The commands of 0.5.0 would store a copy's parameter as part of its type. */
export const copyTypesPreference = "copy-types";

/** Followed by a role, it declares what a request writes under the names of items. Releases before 0.6.0 ignore it. */
export const rolePreference = "item-role=";

/** Declares that a request writes old values, which are stored as they are. Releases before 0.7.0 always do that. */
export const verbatimPreference = "verbatim";
