/**
 * The jobs of all nodes, and the events of the cluster in sentences.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { useAnswer } from "../core/live.js";
import { many, tellJob } from "../core/words.js";
import { Events } from "../parts/events.js";
import { Headline, Section } from "../parts/heading.js";
import { Bar } from "../parts/node_table.js";

const endedCountMax = 3;

function Job({ job }) {
  const { title, part, detail } = tellJob(job);
  return htm`<div class="job">
    <span><b>${title}</b> <span class="soft small">${job.id}</span></span>
    <${Bar} parts=${[{ name: "live", size: part ?? 0 }]} whole=${1} label=${detail} />
    <span class=${job.state === "failed" ? "critical" : "soft"}>${detail}</span>
  </div>`;
}

export function Activity() {
  const { value: { jobs } = { jobs: [] } } = useAnswer("/v1/admin/jobs", 1000);
  const { value } = useAnswer("/v1/events?limit=1000", 5000);
  const runningCount = jobs.filter(({ state }) => state === "running").length;
  return htm`
    <${Headline} title=${runningCount > 0 ? `${many(runningCount, "job")} running` : "Activity"}>
      Node outages, leader elections, membership changes and backup results.
    <//>
    ${
    jobs.length > 0 && htm`<${Section} title="Manually started jobs">
      ${
      jobs.slice(0, runningCount + endedCountMax).map((job) =>
        htm`<${Job} key=${job.id}
        job=${job} />`
      )
    }
    <//><br />`
  }
    ${value && htm`<${Events} events=${value.events} most=${200} isLong />`}`;
}
