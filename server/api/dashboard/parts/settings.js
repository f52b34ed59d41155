/**
 * The table of the settings that the cluster can store, each with its effective value and source.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { Section } from "./heading.js";
import { Table } from "./table.js";

const flagOf = (name) => `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

const columns = [
  { title: "Setting", show: ({ name }) => htm`<code>${flagOf(name)}</code>` },
  { title: "Value", show: ({ text }) => text },
  {
    title: "Source",
    kind: "text",
    show: ({ origin, known }) => htm`${!known && htm`<i class="dot warning" /> `}${origin}`,
  },
];

/** `values` is undefined while they load, and on a node of an earlier release. */
export function Settings({ values }) {
  return values && htm`<${Section} title="Settings" end="ankylo cluster-settings changes them">
    <${Table} columns=${columns} rows=${values} />
  <//>`;
}
