/**
 * The list of shortcuts, and the switch that turns single keys off.
 *
 * @module
 */
import { htm, useState } from "../core/view.js";
import { isOn, shortcuts, turn } from "../core/shortcuts.js";
import { Dialog } from "./dialog.js";

export function Help({ close }) {
  const [on, setOn] = useState(isOn());
  const change = (event) => {
    turn(event.target.checked);
    setOn(event.target.checked);
  };
  return htm`<${Dialog} class="help" close=${close} label="Keyboard shortcuts">
    <h2>Keyboard shortcuts</h2>
    <dl>
      ${
        shortcuts.map(([keys, meaning]) =>
          htm`<div><dt>${meaning}</dt><dd><kbd>${keys}</kbd></dd></div>`
        )
      }
    </dl>
    <label><input type="checkbox" checked=${on}
      onChange=${change} />Enable single-key shortcuts</label>
  <//>`;
}
