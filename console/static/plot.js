// Plots of values over time.

import { useLayoutEffect, useRef } from "./lib/hooks.js";
import { rounded } from "./text.js";
import { html } from "./ui.js";

/**
 * Series is one line. Times are in seconds since 1970, and ascend.
 * null interrupts the line, and undefined is an idle time, which the line spans.
 * @typedef {{name: string, times: number[], values: (number | null | undefined)[]}} Series
 */

/** The number of seconds that a plot shows at most. */
export const keep = 300;

/** The age in seconds from which the last value of a series is no longer shown as the current one. It spans several samples. */
const maxAge = 20;

// These colors work on light and on dark.
const colors = ["#3b82f6", "#14a88a", "#e08a1e", "#a06cf0", "#e0568c", "#7f9a2b", "#8a94a3"];
const axis = { stroke: "#7d8797", font: "11px Inter, system-ui, sans-serif", ticks: { show: false } };
const height = 132;

/** @param {{title: string, unit: string, series: Series[]}} props */
export function Plot({ title, unit, series }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {InstanceType<typeof uPlot> | null} */ (null));
  const legend = useRef(/** @type {HTMLElement | null} */ (null));
  /** Shows the values at the cursor, or the current ones. @param {InstanceType<typeof uPlot>} u */
  function showValues(u) {
    const end = (u.cursor.idx ?? u.data[0].length - 1) + 1, time = typeof u.cursor.idx === "number" ? u.data[0][u.cursor.idx] : Date.now() / 1000;
    legend.current?.querySelectorAll("b").forEach((element, i) => {
      const values = Array.from(u.data[i + 1] ?? []).slice(0, end), last = values.findLastIndex((v) => v !== undefined), value = values[last];
      element.textContent = typeof value === "number" && time - u.data[0][last] < maxAge ? rounded(value) + unit : "–";
    });
  }
  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const u = (plot.current = new uPlot({
      width: element.clientWidth, height, padding: [8, 14, 0, 0], legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false } },
      scales: {
        x: { range: (_, min) => [Math.min(min ?? Infinity, Date.now() / 1000 - 60), Date.now() / 1000] },
        y: { range: (_, min, max) => [0, (max || 1) * 1.15] },
      },
      axes: [
        { ...axis, size: 26, space: 90, grid: { show: false }, values: (_, times) => times.map((t) => new Date(t * 1000).toTimeString().slice(0, 8)) },
        { ...axis, size: 52, space: 26, grid: { stroke: "#8a94a32e", width: 1 }, values: (_, values) => values.map(rounded) },
      ],
      series: [{}, ...series.map((_, i) => {
        const stroke = colors[i % colors.length];
        return { stroke, width: 1.75, fill: series.length === 1 ? stroke + "1f" : undefined, points: { show: true, size: 3, fill: stroke } };
      })],
      hooks: { setCursor: [showValues], setData: [showValues] },
    }, [[], ...series.map(() => [])], element));
    const resize = new ResizeObserver(() => u.setSize({ width: element.clientWidth, height }));
    resize.observe(element);
    return () => {
      resize.disconnect();
      u.destroy();
    };
  }, [series.length]);
  useLayoutEffect(() => plot.current?.setData(series.length > 0 ? uPlot.join(series.map((s) => [s.times, s.values])) : [[]]));
  return html`
    <section class="card plot">
      <div class="toolbar">
        <h3>${title}</h3>
        <span class="legend" ref=${legend}>
          ${series.map((s, i) => html`<span><i style=${{ background: colors[i % colors.length] }}></i>${s.name} <b></b></span>`)}
        </span>
      </div>
      <div ref=${box} class="canvas" aria-hidden="true"></div>
    </section>`;
}
