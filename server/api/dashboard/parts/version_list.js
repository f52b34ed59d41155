/**
 * The versions of a key that are kept, each with its writer and its changes.
 *
 * @module
 */
import { summarise } from "../core/changes.js";
import { htm } from "../core/view.js";
import { ago } from "../core/words.js";

/** `versions` are newest first; `index` is the one that is shown. `readOlder` is given if there are more. */
export function VersionList({ versions, index, choose, readOlder, problem }) {
  const hasOlder = readOlder !== undefined;
  return htm`<div>
    <ol class="versions" aria-label="Versions">
      ${
        versions.map((version, place) => htm`<li key=${version.versionstamp}>
          <button aria-current=${place === index} onClick=${() => choose(place)}>
            <b>${summarise(versions[place + 1], version, { hasOlder })}</b>
            <span class="soft small">${version.token || version.node || version.op}${
              version.cluster && ` in ${version.cluster}`
            }, ${ago(version.originTime ?? version.time)}</span>
          </button>
        </li>`)
      }
    </ol>
    ${problem && htm`<p class="critical" role="alert">${problem.message}</p>`}
    ${
      hasOlder &&
      htm`<button class="older-versions" onClick=${readOlder}>Show older versions</button>`
    }
  </div>`;
}
