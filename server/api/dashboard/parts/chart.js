/**
 * A live line chart of a few series, drawn by uPlot, with its newest figures or their sums as the legend.
 *
 * Colours are read from the style sheet at each drawing, so a change of theme needs no new chart.
 *
 * @module
 */
import { htm, useEffect, useRef, useState } from "../core/view.js";
import { clock, unknown } from "../core/words.js";

const font = "Inter, system-ui, sans-serif";

/** The colour that a token has in the theme of now, as a canvas understands it. */
function colour(token) {
  const probe = document.documentElement;
  probe.style.setProperty("outline-color", `var(${token})`);
  const value = getComputedStyle(probe).outlineColor;
  probe.style.removeProperty("outline-color");
  return value;
}

/** Thin lines where something happened, drawn under the series, with a word above. */
function drawMarks({ ctx, bbox, valToPos }, marks) {
  const right = bbox.left + bbox.width;
  ctx.save();
  ctx.strokeStyle = colour("--amber-fill");
  ctx.setLineDash([3, 3]);
  ctx.fillStyle = colour("--soft");
  ctx.font = `${11 * devicePixelRatio}px ${font}`;
  let labelEnd = -Infinity;
  for (const { time, label } of marks) {
    const x = Math.round(valToPos(time, "x", true)) + 0.5;
    if (x < bbox.left || x > right) continue;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const isLeft = x < bbox.left + bbox.width / 2;
    const start = isLeft ? x : x - ctx.measureText(label).width;
    // Two marks side by side have one label.
    if (start < labelEnd + 8 * devicePixelRatio) continue;
    ctx.textAlign = isLeft ? "left" : "right";
    ctx.fillText(label, x, bbox.top - 4 * devicePixelRatio);
    labelEnd = isLeft ? x + ctx.measureText(label).width : x;
  }
  ctx.restore();
}

/** Tells if the label of a tick has room before the right edge. */
const isWithin = ({ bbox, valToPos }, tick) =>
  valToPos(tick, "x") < bbox.width / devicePixelRatio - 14;

function makeOptions({ series, axisFormat, height, marks, onPoint, isCount }) {
  const axis = { stroke: () => colour("--soft"), font: `11px ${font}`, ticks: { show: false } };
  const xAxis = {
    ...axis,
    grid: { show: false },
    size: 24,
    space: 50,
    incrs: [60, 120, 300, 600, 900, 1800, 3600],
    values: (plot, ticks) =>
      ticks.map((tick) => (isWithin(plot, tick) ? clock(tick * 1000).slice(0, 5) : "")),
  };
  const yAxis = {
    ...axis,
    grid: { stroke: () => colour("--line"), width: 1 },
    size: 48,
    space: 28,
    values: (_plot, ticks) => ticks.map(axisFormat),
  };
  const lines = series.map(({ token }) => ({
    stroke: () => colour(token),
    width: 1.6,
    points: { show: false },
    // Bars leave the chart empty while nothing is counted.
    ...isCount && {
      width: 0,
      fill: () => colour(token),
      paths: globalThis.uPlot.paths.bars({ size: [0.8, Infinity, 2] }),
    },
  }));
  return {
    height,
    padding: [16, 2, 0, 0],
    legend: { show: false },
    cursor: {
      sync: { key: "dashboard" },
      y: false,
      points: isCount ? { show: false } : { size: 7 },
      drag: { x: false, y: false },
    },
    scales: { y: { range: (_plot, _low, high) => [0, Math.max(high * 1.12, isCount ? 4 : 1)] } },
    axes: [xAxis, yAxis],
    series: [{}, ...lines],
    hooks: {
      drawAxes: [(plot) => drawMarks(plot, marks.current)],
      setCursor: [(plot) => onPoint(plot.cursor.idx)],
    },
  };
}

const sumOf = (values) => values.reduce((sum, value) => value === null ? sum : sum + value, null);

/** Adds to each series those before it. The tallest comes first, so that the others are drawn over it. */
const stacked = (series) =>
  series.map(({ token, values }, index) => ({
    token,
    values: values.map((_, at) => sumOf(series.slice(0, index + 1).map((one) => one.values[at]))),
  })).reverse();

/** Keeps a plot in `place` as wide as that is, and in the colours of the theme. */
function openPlot(place, options, data) {
  const plot = new globalThis.uPlot({ ...options, width: place.clientWidth }, data, place);
  const fit = ([entry]) => plot.setSize({ width: entry.contentRect.width, height: options.height });
  const sizes = new ResizeObserver(fit);
  sizes.observe(place);
  const redraw = () => plot.redraw(false);
  addEventListener("theme", redraw);
  const close = () => {
    sizes.disconnect();
    removeEventListener("theme", redraw);
    plot.destroy();
  };
  return { plot, close };
}

/**
 * `series` is a list of `{name, token, values}`; `times` are seconds; `marks` are events,
 * `{ time, label }`. Children stand in the legend. With `isCount`, the series are stacked bars, and the legend
 * has their sums.
 */
export function Chart(
  { title, times, series, format, axisFormat = format, marks = [], isCount = false, children },
) {
  const place = useRef(), opened = useRef(), marked = useRef(marks);
  const [point, setPoint] = useState(null);
  marked.current = marks;
  const drawn = isCount ? stacked(series) : series;
  const data = [times, ...drawn.map(({ values }) => values)];
  useEffect(() => {
    const options = makeOptions({
      series: drawn,
      isCount,
      axisFormat,
      height: 132,
      marks: marked,
      onPoint: setPoint,
    });
    opened.current = openPlot(place.current, options, data);
    return opened.current.close;
  }, []);
  useEffect(() => opened.current.plot.setData(data), data);
  const show = (values) => {
    const value = isCount && point === null ? sumOf(values) : values[point ?? values.length - 1];
    return value === null || value === undefined ? unknown : format(value);
  };
  const spoken = series.map(({ name, values }) => `${name} ${show(values)}`).join(", ");
  return htm`<section class=${`chart ${isCount ? "counts" : ""}`}>
    <div class="legend">
      <h2>
        ${title}
        ${point !== null && htm`<span class="soft"> at ${clock(times[point] * 1000)}</span>`}
      </h2>
      ${children}
      ${
        series.map(({ name, token, values }) => htm`<span><i
          style=${{ background: `var(${token})` }} />${name} <b>${show(values)}</b></span>`)
      }
    </div>
    <div ref=${place} role="img" aria-label=${`${title}: ${spoken}`} />
  </section>`;
}
