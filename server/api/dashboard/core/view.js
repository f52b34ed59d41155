/**
 * The one door to the view library: Preact with its hooks and tagged templates.
 *
 * A browser gets the file of the package itself under this name. Text in a template stays text, so
 * that no value of a key becomes markup.
 *
 * @module
 */
import * as library from "npm:htm@3.1.1/preact/standalone";

/** The package declares no types for its hooks. */
const untyped = /** @type {Record<string, any>} */ (library);
export const {
  html: htm,
  render,
  useEffect,
  useErrorBoundary,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} = untyped;
