/**
 * The hash ring: a ring for each node, and a plate for each copy of a shard. The bright plate leads.
 *
 * With many nodes there is one ring of shards gathered by place. The rim of each plate shows how many
 * of them are in trouble.
 *
 * @module
 */
import { htm, useState } from "../core/view.js";
import { bytes, count, duration } from "../core/words.js";

const size = 340, centre = size / 2, outermost = 162;

/** From here on, a ring for each node would be too thin to read. */
export const nodeCountMax = 5;

const plateCountMax = 64;

/** Returns the path of the map for a ring, which always covers all shards. */
export const ringPath = ({ nodes, shards }) =>
  nodes.length <= nodeCountMax && shards.count <= plateCountMax
    ? `/v1/shards?limit=${plateCountMax}`
    : "/v1/shards?bins=120";

/** The hash as a turn of the circle, from 0 to 1. */
const turnOf = (hash) => hash / 2 ** 32;

/** A piece of a ring between two radii and two turns, clockwise from the top. */
function piece(inner, outer, from, to) {
  const point = (radius, turn) => {
    const angle = turn * 2 * Math.PI;
    const x = centre + radius * Math.sin(angle), y = centre - radius * Math.cos(angle);
    return `${x.toFixed(2)} ${y.toFixed(2)}`;
  };
  const isLarge = to - from > 0.5 ? 1 : 0;
  return `M${point(outer, from)}A${outer} ${outer} 0 ${isLarge} 1 ${point(outer, to)}` +
    `L${point(inner, to)}A${inner} ${inner} 0 ${isLarge} 0 ${point(inner, from)}Z`;
}

function stateOf(shard, copy) {
  if (!copy.alive) return "away";
  if (!shard.leader) return "leaderless";
  if (copy.lagMs > 1000) return "lagging";
  return copy.node === shard.leader ? "leads" : "";
}

/** Arrow keys go from shard to shard; Tab leaves the ring. */
function step(event, index) {
  const move = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
  if (!move) return;
  event.preventDefault();
  const all = event.currentTarget.parentNode.querySelectorAll("g");
  all[(index + move + all.length) % all.length].focus();
}

/** A ring for each node, with room at the top for their names. */
function Plates({ shards, nodes, chosen, choose }) {
  const seam = 0.13, thickness = Math.min(26, 84 / nodes.length);
  const radiusOf = (track) => outermost - track * (thickness + 3);
  const plateOf = (shard) => (copy) => {
    const name = copy.machine ?? copy.node;
    const outer = radiusOf(nodes.findIndex((node) => node.name === name));
    const state = stateOf(shard, copy);
    const inner = outer - thickness * (state === "lagging" ? 0.5 : 1);
    const [from, to] = [shard.start, shard.end].map((hash) => turnOf(hash) * (1 - seam));
    return htm`<path class=${`plate ${state}`} d=${piece(inner, outer, from, to)} />`;
  };
  return htm`<g class="plates">
    ${
      shards.map((shard, index) => htm`<g tabindex=${index === 0 ? 0 : -1} role="button"
        class=${chosen === shard ? "chosen" : ""}
        aria-label=${`Shard ${shard.id}, leader: ${shard.leader ?? "none"}`}
        onMouseEnter=${() => choose(shard)} onMouseLeave=${() => choose(null)}
        onFocus=${() => choose(shard)} onBlur=${() => choose(null)}
        onKeyDown=${(event) => step(event, index)}>
        ${shard.replicas.map(plateOf(shard))}
      </g>`)
    }
    ${
      nodes.map((
        node,
        track,
      ) => htm`<text x=${centre - 8} y=${
        centre - radiusOf(track) + thickness / 2 + 4
      } text-anchor="end">
        ${node.name.slice(-7)}
      </text>`)
    }
  </g>`;
}

/** Shards gathered by place: the outer part of each plate is the share of them in trouble. */
const Bins = ({ bins }) =>
  bins.map((bin) => {
    const inner = 128, from = turnOf(bin.start), to = turnOf(bin.end);
    const share = 1 - (bin.states.ok ?? 0) / bin.count;
    const border = outermost - (outermost - inner) * (share && Math.max(share, 0.16));
    const kind = `plate thin ${bin.states.leaderless ? "leaderless" : "lagging"}`;
    return htm`
      <path class="plate thin" d=${piece(inner, border, from, to)} />
      ${share > 0 && htm`<path class=${kind} d=${piece(border, outermost, from, to)} />`}`;
  });

/** Explains the colours that are there: a ring without trouble has none for it. */
function explainColours({ bins, shards }) {
  const has = (state) =>
    bins ? bins.some((bin) => bin.states[state]) : shards.some((shard) => shard.state === state);
  const trouble = has("leaderless") && ["none", "no leader"];
  if (bins) {
    const isLate = has("short") || has("lagging");
    return [["follows", "healthy"], isLate && ["debt", "replica down or lagging"], trouble];
  }
  const copies = shards.flatMap((shard) => shard.replicas);
  return [
    !trouble && ["live", "leader"],
    !trouble && copies.length > shards.length && ["follows", "follower"],
    has("lagging") && ["debt", "lagging"],
    trouble,
    copies.some((copy) => !copy.alive) && ["lost", "down"],
  ];
}

function describe(shard) {
  const lagMs = Math.max(...shard.replicas.map((copy) => copy.lagMs ?? 0));
  const leader = shard.leader ? `leader: ${shard.leader}` : "no leader";
  return [`Shard ${shard.id}`, leader, `${bytes(shard.sizeBytes)}, ${duration(lagMs)} behind`];
}

/** `map` is an answer of `GET /v1/shards`, with `bins` or with `shards`. */
export function Ring({ map, nodes, copies }) {
  const [chosen, choose] = useState(null);
  const current = chosen && map.shards?.find((shard) => shard.id === chosen.id);
  const lines = current ? describe(current) : [
    count(map.count),
    map.count === 1 ? "shard" : "shards",
    copies === 1 ? "1 replica each" : `${copies} replicas each`,
  ];
  const line = (index, y, kind) => htm`<text class=${kind} x=${centre} y=${centre + y}
      text-anchor="middle">${lines[index]}</text>`;
  return htm`<figure>
    <svg class="ring" viewBox=${`0 0 ${size} ${size}`} role="group" aria-label="The hash ring">
      ${
        map.bins ? htm`<${Bins} bins=${map.bins} />` : htm`<${Plates} shards=${map.shards}
        nodes=${nodes} chosen=${current} choose=${choose} />`
      }
      ${line(0, -6, "middle")}${line(1, 13)}${line(2, 29)}
    </svg>
    <figcaption class="key">
      ${
        explainColours(map).filter(Boolean).map(([name, meaning]) =>
          htm`<span><i class=${name} />${meaning}</span>`
        )
      }
    </figcaption>
  </figure>`;
}
