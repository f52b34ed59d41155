/**
 * Values of the `Prefer` header that commands send. Every command loads this file, so it imports nothing.
 *
 * @module
 */

/** Gives a streamed list the parameter of `plain_type.ts`. Older releases ignore it. */
export const plainTypesPreference = "plain-types";
