// Keeps an open page true, or says that it is stale; see package dashboard.
import { leave, receiveInput, rememberProof, rememberTickets, reloadWithInput } from "./failover.js";
import { isTyped, protectInput } from "./forms.js";
import { morph } from "./morph.js";
import { say, showContact, showNoContact, showNote } from "./status.js";
import { isRejected, listen } from "./stream.js";
import { isSending, resend } from "./submit.js";
import { detectSwaps } from "./swaps.js";
import { localize } from "./times.js";
import { trouble } from "./trouble.js";
import "./charts.js";

const maxPageAge = 50000; // so that relative times and slowly changing figures stay true
const refreshTimeout = 10000;
const retryDelay = 3000;

let { name, leader, term, index } = document.body.dataset;
let step; // the time of the newest data in the charts

// The server escapes what it writes; nothing else ever becomes HTML here.
const policy = window.trustedTypes?.createPolicy("taskraft", { createHTML: (s) => s }) ?? { createHTML: (s) => s };
const parse = (text) => localize(new DOMParser().parseFromString(policy.createHTML(text), "text/html"));

// isHeld reports whether the page must stay as it is: the viewer has paused it, has selected tasks
// that new ones would push off the list, or has pressed a button.
let isPaused = false;
const countSelected = () => document.querySelectorAll("[name=target]:checked").length;
const isHeld = () => isPaused || countSelected() > 0 || isSending();

function showHold() {
  const button = document.querySelector("[data-pause]");
  if (!button) return;
  button.textContent = isPaused ? "Resume updates" : "Pause updates";
  document.getElementById("held").textContent = countSelected() ? `Paused: ${countSelected()} selected` : isPaused ? "Paused" : "";
}

// refresh marks the page as outdated, and updates it as soon as it is visible and not held.
let isOutdated = false;
let isUpdating = false;
let requestTime = 0; // when the shown page was requested, on the clock of performance.now
function refresh() {
  isOutdated = true;
  updateIfOutdated();
}

// updateIfOutdated leaves the master four times as long as a request has taken before the next one.
async function updateIfOutdated() {
  if (isUpdating || !("live" in document.body.dataset)) return;
  isUpdating = true;
  while (isOutdated && !document.hidden && !isHeld()) {
    isOutdated = false;
    const start = performance.now();
    const error = await update(start).catch(() => `${name} has not responded`);
    isOutdated ||= Boolean(error);
    showNote("outdated", error && `This page is stale, because its last update has failed: ${error}.`);
    await new Promise((done) => setTimeout(done, error ? retryDelay : Math.max(300, 4 * (performance.now() - start))));
  }
  isUpdating = false;
}

// update fetches the page again and changes what differs. It returns the text of an error, if any.
async function update(start) {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(refreshTimeout) });
  if (isRejected(response)) return reloadWithInput();
  if (!response.ok) return response.status === 404 ? "its subject no longer exists" : `the status was ${response.status}`;
  const page = parse(await response.text());
  if (isHeld()) {
    isOutdated = true;
    return;
  }
  const main = document.getElementById("main");
  const newMain = page.getElementById("main");
  const focused = document.activeElement;
  detectSwaps(main, () => morph(main, newMain, protectInput(main, newMain)));
  morph(document.querySelector("footer"), page.querySelector("footer"));
  if (focused !== document.activeElement) focused?.focus({ preventScroll: true }); // moving an element takes its focus
  requestTime = start;
}

let stateAge = 0;
function handleBeat(beat) {
  stateAge = beat.stateAge;
  showContact({ name, leader, stateAge });
  const pageAge = performance.now() - requestTime;
  if (!isUpdating && (beat.healthAge < pageAge || pageAge > maxPageAge)) isOutdated = true;
  updateIfOutdated();
}

function handleNews(news) {
  const hasNewLeader = news.leader !== leader || String(news.term) !== term;
  const hasNewCharts = step !== undefined && news.step !== step && document.querySelector(".graph, .spark, .bars, .tabs");
  if (news.name !== name) say(`This page is now served by ${news.name}.`, "good"); // a proxy has chosen another master
  if (leader && !news.leader) say(`The cluster is switching from ${leader} to another master. Tasks wait until it has.`, "warn");
  else if (news.leader && (news.leader !== leader || news.term > Number(term))) say(`The cluster is available. ${news.leader} leads now.`, "good");
  if (hasNewLeader || hasNewCharts || news.name !== name || String(news.index) !== index) refresh();
  ({ name, leader, step } = news);
  term = String(news.term);
  index = String(news.index);
  showContact({ name, leader, stateAge });
}

document.addEventListener("click", (event) => {
  if (!event.target.matches?.("[data-pause], [name=target]")) return;
  if (event.target.matches("[data-pause]")) isPaused = !isPaused;
  showHold();
  updateIfOutdated();
});
// A form that is empty again gets the hidden fields of the current state.
document.addEventListener("input", (event) => event.target.form && !isTyped(event.target.form) && refresh());
document.addEventListener("visibilitychange", refresh);
setInterval(() => document.querySelector("[data-ticks]") && refresh(), 1000); // time goes on, and output comes

listen({
  events: {
    beat: handleBeat,
    news: handleNews,
    trouble: (html) => trouble(parse(html)),
    tickets: rememberTickets,
    proof: rememberProof,
  },
  onRejected: reloadWithInput,
  onStale: (lastContact) => showNoContact(name, lastContact),
  onLost: (lastId) => leave({ name, lastId, isPaused }),
  onRegained() {
    refresh();
    resend();
  },
});
showHold();
receiveInput((handover) => {
  isPaused = handover.isPaused;
  showHold();
});
