// Shows notes that float over the page, and the state of its contact with the cluster beside it.
import { forms } from "./times.js";

const says = Object.assign(document.createElement("div"), { className: "floating" });
document.getElementById("says").append(says);
const [dot, summary, detail] = document.getElementById("where").children;
const maxFreshStateAge = 2000;

export function createNote(kind, ...content) {
  const note = document.createElement("p");
  note.className = "note " + kind;
  note.append(...content);
  return note;
}

// say shows a note for 20 seconds. Only the newest three of these notes stay.
export function say(text, kind) {
  const note = createNote(kind + " passing", text);
  says.append(note);
  for (const old of [...says.querySelectorAll(".passing")].slice(0, -3)) old.remove();
  setTimeout(() => note.remove(), 20000);
}

// showNote shows a warning until the next call with its id. Without content it removes the warning.
export function showNote(id, ...content) {
  const old = document.getElementById(id);
  if (!content[0]) return old?.remove();
  const note = createNote("warn", ...content);
  note.id = id;
  if (!old) says.append(note);
  else if (!old.isEqualNode(note)) old.replaceWith(note);
}

function showSummary(kind, summaryText, detailText) {
  dot.className = "dot " + kind;
  summary.className = kind === "bad" ? "alarming" : "";
  if (summary.textContent !== summaryText) summary.textContent = summaryText;
  if (detail.textContent !== detailText) detail.textContent = detailText;
}

let isStale = false;

// showContact shows what the master has last reported. stateAge is the time in milliseconds since
// its contact with the leader.
export function showContact({ name, leader, stateAge }) {
  const seconds = Math.round(stateAge / 1000);
  const age = seconds < 120 ? `${seconds} s` : seconds < 7200 ? `${Math.round(seconds / 60)} min` : "hours";
  const lag = stateAge > maxFreshStateAge ? `, out of date by ${age}` : "";
  showSummary(leader ? "good" : "bad", leader ? "Cluster available" : "Cluster unavailable", `served by ${name}${lag}`);
  if (!isStale) return;
  isStale = false;
  showNote("stale");
  showNote("choose");
  say("This page has contact again.", "good");
}

export function showNoContact(name, lastContact) {
  isStale = true;
  showSummary("bad", "No contact", `stale since ${forms.recent(lastContact)}`);
  showNote("stale", `${name} is not responding. This page has been stale since ${forms.recent(lastContact)}.`);
}
