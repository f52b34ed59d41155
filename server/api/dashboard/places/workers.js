/**
 * Queues, leases and locks.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { Headline } from "../parts/heading.js";
import { Leases } from "../parts/leases.js";
import { Locks } from "../parts/locks.js";
import { Queues } from "../parts/queues.js";

export function Workers({ place: { query }, who, overview }) {
  const props = { query, who, isStandby: Boolean(overview.standby) };
  return htm`
    <${Headline} title="Workers">Queues of jobs, and the leases and locks that processes hold.<//>
    <div class="stack workers">
      <${Queues} ...${props} /><${Leases} ...${props} /><${Locks} ...${props} />
    </div>`;
}
