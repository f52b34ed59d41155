/**
 * The one door to the view library: Preact with its hooks and tagged templates.
 *
 * A browser gets the file of the package itself under this name. Text in a template stays text, so
 * that no value of a key becomes markup.
 *
 * @module
 */
export {
  html,
  render,
  useEffect,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} from "npm:htm@3.1.1/preact/standalone";
