/**
 * The initial value of a request's field that holds a fractional time only after a wait.
 *
 * V8 stores a plain 0 as an integer. The first fraction would change the layout of all such objects, and discard the
 * optimized code of the whole request path just when the node has a backlog. Negative zero is stored as a float.
 *
 * @module
 */

/** Equals 0 in arithmetic and comparisons. */
export const zeroMs: number = -0;
