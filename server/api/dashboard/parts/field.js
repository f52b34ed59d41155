/**
 * A text input with its label.
 *
 * @module
 */
import { htm } from "../core/view.js";

export const Field = ({ label, change, ...rest }) => htm`<label class="field">
    <span class="soft small">${label}</span>
    <input type="text" class="mono" autocomplete="off" autocapitalize="off" spellcheck=${false}
      onInput=${(event) => change(event.target.value)} ...${rest} />
  </label>`;
