/**
 * What went wrong: running requests, the load, failed and slow requests, hot keys, the events of the cluster, and manually started jobs.
 *
 * @module
 */
import { htm, useState } from "../core/view.js";
import { useAnswer } from "../core/live.js";
import { count, gather, many, tellJob } from "../core/words.js";
import { Events } from "../parts/events.js";
import { Headline, Section } from "../parts/heading.js";
import { remark } from "../parts/listing.js";
import { Load } from "../parts/load.js";
import { Bar } from "../parts/node_table.js";
import { HotKeys, Requests } from "../parts/requests.js";
import { Running } from "../parts/running.js";
import { FailureChart, leaderMarks, useSeries } from "../parts/series.js";

const endedCountMax = 3;
const shortEventCount = 10;
/** The most that the API returns. */
const eventCountMax = 1_000, jobCountMax = 100;

function Job({ job }) {
  const { title, part, detail } = tellJob(job);
  return htm`<div class="job">
    <span><b>${title}</b> <span class="soft small">${job.id}</span></span>
    <${Bar} parts=${[{ name: "live", size: part ?? 0 }]} whole=${1} label=${detail} />
    <span class=${job.reason ? "critical" : "soft"}>${detail}</span>
  </div>`;
}

function JobSection({ jobs, shortCount }) {
  const [isWhole, setWhole] = useState(false);
  const shown = isWhole ? jobs : jobs.slice(0, shortCount);
  return htm`<${Section} title="Manually started jobs"
    end=${shown.length === jobCountMax && `the newest ${jobCountMax}`}>
    ${shown.map((job) => htm`<${Job} key=${job.id} job=${job} />`)}
    ${
      shown.length < jobs.length &&
      htm`<button class="bare" onClick=${() => setWhole(true)}>Show older jobs</button>`
    }
  <//>`;
}

function EventSection({ events }) {
  const [isWhole, setWhole] = useState(false);
  return htm`<${Section} title="Events" end="outages, elections, membership and backups">
    <${Events} events=${events} most=${isWhole ? Infinity : shortEventCount} isLong />
    ${
      !isWhole && gather(events).length > shortEventCount &&
      htm`<button class="bare" onClick=${() => setWhole(true)}>Show older events</button>`
    }
    ${
      isWhole && events.length === eventCountMax &&
      remark(`These are the newest ${count(eventCountMax)} events.`)
    }
  <//>`;
}

export function Activity({ place, isAdmin }) {
  const { value: { jobs } = { jobs: [] } } = useAnswer(isAdmin ? "/v1/admin/jobs" : null, 1000);
  const { value: { events } = { events: [] } } = useAnswer(
    isAdmin ? `/v1/events?limit=${eventCountMax}` : null,
    5000,
  );
  const series = useSeries();
  const runningCount = jobs.filter(({ state }) => state === "running").length;
  return htm`
    <${Headline} title=${runningCount > 0 ? `${many(runningCount, "job")} running` : "Activity"}>
      ${
        isAdmin
          ? "Running requests, load, errors, slow requests, hot keys and events of the whole cluster."
          : "Your running requests and load, failed requests and hot keys. Details and events require admin permission on all keys."
      }
    <//>
    <${Running} query=${place.query} isAdmin=${isAdmin} />
    ${
      series.columns
        ? htm`<${FailureChart} series=${series} marks=${leaderMarks(events, "new leader")}>
        ${series.choice}
      <//>`
        : htm`<div style="height: 182px" />`
    }
    <div class="stack load"><${Load} isAdmin=${isAdmin} /></div>
    <div class=${isAdmin ? "columns" : ""}>
      ${
        isAdmin && htm`<div class="stack">
        <${Requests} />
        ${events.length > 0 && htm`<${EventSection} events=${events} />`}
      </div>`
      }
      <div class="stack"><${HotKeys} /></div>
    </div>
    ${
      jobs.length > 0 &&
      htm`<${JobSection} jobs=${jobs} shortCount=${runningCount + endedCountMax} />`
    }`;
}
