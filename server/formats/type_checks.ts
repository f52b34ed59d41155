/**
 * Assertions that the compiler checks.
 *
 * @module
 */

/** Compiles only for an empty union. Otherwise the error names its members. */
export type None<Names extends never> = Names;
