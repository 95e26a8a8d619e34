// Shows the values at the moment that somebody points at. The server has drawn the charts; see
// package chart.
import { forms } from "./times.js";

let values = null;
let asked = 0;

const box = document.createElement("div");
box.className = "values";
box.hidden = true;
document.body.append(box);
const line = document.createElement("div");
line.className = "pointer";
line.hidden = true;
document.body.append(line);

// load asks for the values when they may have changed.
async function load(queue) {
  if (Date.now() - asked < 4000) return;
  asked = Date.now();
  const query = new URLSearchParams(location.search);
  query.set("queue", queue);
  const answer = await fetch("ui/charts?" + query).catch(() => null);
  if (answer?.ok) values = await answer.json();
}

const number = (v) => (v < 0 ? "no data" : v.toLocaleString("en", { maximumFractionDigits: v < 10 ? 2 : v < 100 ? 1 : 0 }).replaceAll(",", "\u202f"));

function row(name, value, key) {
  const p = document.createElement("p");
  if (key) p.append(key.cloneNode(true));
  const b = document.createElement("b");
  b.textContent = value;
  p.append(name + " ", b);
  return p;
}

// lines lists what a chart says of a step, the highest first.
function lines(chart, graph, at) {
  const keys = graph.querySelectorAll(".names .swatch");
  const rows = chart.lines.map((l, i) => ({ v: l.values[at], row: row(l.name, number(l.values[at]) + (chart.unit && l.values[at] >= 0 ? " " + chart.unit : ""), keys[i]) }));
  const leader = chart.marks.find((m) => m.at === chart.from + at * chart.step);
  return [...rows.sort((a, b) => b.v - a.v).map((x) => x.row), ...(leader ? [row(leader.text, "")] : [])];
}

// runs lists how many attempts took how long, the longest first, as the map has them.
function runs(heat, at) {
  const rows = (heat.columns[at] ?? []).map((n, i) => (n ? row(heat.ranges[i], number(n)) : null)).filter(Boolean);
  return rows.length ? rows.reverse() : [row("no attempts finished", "")];
}

function hide() {
  box.hidden = line.hidden = true;
}

async function point(event) {
  const area = event.target.closest?.(".area");
  const queue = document.querySelector("[data-values]")?.dataset.values;
  if (!area || queue === undefined) return hide();
  await load(queue);
  if (!values || !area.isConnected) return;
  const graph = area.closest(".graph");
  const chart = [...values.lines, values.heat].find((c) => c?.id === graph.dataset.graph);
  const at = area.getBoundingClientRect();
  const steps = chart?.columns?.length ?? chart?.lines[0]?.values.length;
  if (!steps) return hide();
  const step = Math.min(Math.max(Math.floor(((event.clientX - at.left) / at.width) * steps), 0), steps - 1);
  const head = document.createElement("p");
  head.textContent = forms.full(new Date((chart.from + step * chart.step) * 1000));
  box.replaceChildren(head, ...(chart.columns ? runs(chart, step) : lines(chart, graph, step)));
  box.hidden = line.hidden = false;
  const x = at.left + ((step + 0.5) / steps) * at.width;
  line.style.left = x + scrollX + "px";
  line.style.top = at.top + scrollY + "px";
  line.style.height = at.height - 22 + "px";
  const left = x + 14 + box.offsetWidth > innerWidth ? x - 14 - box.offsetWidth : x + 14;
  box.style.left = Math.max(left, 4) + scrollX + "px";
  box.style.top = at.top + scrollY + 10 + "px";
}

document.addEventListener("pointermove", point);
document.addEventListener("pointerdown", point);
document.addEventListener("scroll", hide, { passive: true });
