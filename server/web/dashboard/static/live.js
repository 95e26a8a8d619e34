// Keeps an open page true; see package dashboard.
import { morph } from "./morph.js";
import { localize } from "./times.js";
import { trouble } from "./trouble.js";
import "./charts.js";

const { others, path } = document.body.dataset;
let { name } = document.body.dataset;
const says = document.getElementById("says");
let { leader, term, index } = document.body.dataset;
// Where a page stands that comes from another master, or this one.
let lastId = new URLSearchParams(location.search).get("after") ?? index + ".0";
let step; // the newest of the charts

// The server escapes what it writes; nothing else ever becomes HTML here.
const policy = window.trustedTypes?.createPolicy("taskraft", { createHTML: (s) => s }) ?? { createHTML: (s) => s };

function say(text, kind) {
  const note = document.createElement("p");
  note.className = "note " + kind;
  note.textContent = text;
  says.append(note);
  while (says.children.length > 3) says.firstElementChild.remove();
  setTimeout(() => note.remove(), 20000);
}

// held reports whether the page must stay as it is: the viewer has paused it, or has selected tasks that
// new ones would push off the list.
let paused = false;
const selected = () => document.querySelectorAll("[name=target]:checked").length;
const held = () => paused || selected() > 0;

function hold(event) {
  const button = document.querySelector("[data-pause]");
  if (!button || !event.target.matches?.("[data-pause], [name=target]")) return;
  if (event.target === button) paused = !paused;
  button.textContent = paused ? "Resume updates" : "Pause updates";
  document.getElementById("held").textContent = selected() ? `Paused: ${selected()} selected` : paused ? "Paused" : "";
  refresh();
}

// refresh reads the page again and changes what differs, not more often than the
// server can well answer.
let busy = false;
let again = false;
async function refresh() {
  if (!("live" in document.body.dataset) || document.hidden || held()) return;
  again = true;
  if (busy) return;
  busy = true;
  while (again) {
    again = false;
    const began = performance.now();
    try {
      const answer = await fetch(location.href, { signal: AbortSignal.timeout(5000) });
      if (answer.ok) show(await answer.text());
      else if (loggedOut(answer)) location.reload();
    } catch {
      // The stream notices when the master is lost.
    }
    await new Promise((done) => setTimeout(done, Math.max(300, 4 * (performance.now() - began))));
  }
  busy = false;
}

const parse = (text) => localize(new DOMParser().parseFromString(policy.createHTML(text), "text/html"));

function show(text) {
  if (held()) return;
  const page = parse(text);
  const main = document.getElementById("main");
  if (main.contains(document.activeElement) && document.activeElement.matches("input:not([type=checkbox]), select, textarea")) return;
  for (const id of ["main", "where"]) morph(document.getElementById(id), page.getElementById(id));
  morph(document.querySelector("footer"), page.querySelector("footer"));
}

// loggedOut tells whether the page would be refused by now: it is read again then, and says why.
function loggedOut(answer) {
  return answer.status === 401 || answer.status === 403;
}

function hear(event) {
  const news = JSON.parse(event.data);
  lastId = event.lastEventId;
  lost = 0;
  if (news.name !== name) {
    // A proxy has chosen another master.
    say(`This page is now served by ${news.name}.`, "good");
    name = news.name;
    refresh();
  } else if (document.body.classList.contains("away")) {
    say(name + " is reachable again.", "good");
  }
  document.body.classList.remove("away");
  document.getElementById("choose")?.remove();
  if (news.leader !== leader || String(news.term) !== term) {
    if (leader && !news.leader) say(`The cluster is switching from ${leader} to another master. Tasks wait until it has.`, "warn");
    else if (news.leader && (news.leader !== leader || news.term > Number(term))) say(`The cluster is available. ${news.leader} leads now.`, "good");
    leader = news.leader;
    term = String(news.term);
    refresh();
  }
  if (String(news.index) !== index) {
    index = String(news.index);
    refresh();
  }
  if (step !== undefined && news.step !== step && document.querySelector(".graph, .spark, .bars, .tabs")) refresh();
  step = news.step;
}

// Tickets log this browser in at the other masters, each once.
let tickets = {};

// at is the address of this page at another master, at the same place of the log.
function at(other) {
  const to = new URL(path, `${location.protocol}//${other}`);
  to.searchParams.delete("said");
  to.searchParams.set("lost", name);
  to.searchParams.set("after", lastId);
  if (!tickets[other]) return to;
  const login = new URL("/ui/login", to);
  login.searchParams.set("to", to.pathname + to.search);
  login.hash = tickets[other];
  return login;
}

// elsewhere finds another master that answers and goes on there. With TLS the browser may not
// trust any of them yet, which looks as if they did not answer: then people choose.
let lost = 0;
async function elsewhere() {
  const all = others.split(" ").filter(Boolean);
  for (const other of all) {
    try {
      await fetch(`${location.protocol}//${other}/livez`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(1000) });
    } catch {
      continue;
    }
    location.replace(at(other));
    return;
  }
  if (location.protocol === "https:" && all.length && !document.getElementById("choose")) choose(all);
}

function choose(all) {
  const note = document.createElement("p");
  note.id = "choose";
  note.className = "note warn";
  note.append("Continue on another master. Your browser may ask you to trust its certificate:");
  for (const other of all) {
    const link = document.createElement("a");
    link.textContent = other;
    link.href = at(other);
    note.append(" ", link);
  }
  says.append(note);
}

// A browser opens at most six HTTP/1.1 connections to one host, so only a visible page keeps its stream.
// A hidden page connects briefly at this interval, to renew its tickets and to notice a lost master.
const hiddenInterval = 30000;
let stream;
let reconnect;

function disconnect() {
  stream?.close();
  stream = undefined;
  clearTimeout(reconnect);
}

function listenIn(delay) {
  disconnect();
  reconnect = setTimeout(listen, delay);
}

function listen() {
  disconnect();
  stream = new EventSource("ui/live?after=" + encodeURIComponent(lastId));
  stream.addEventListener("news", (event) => {
    hear(event);
    if (document.hidden) listenIn(hiddenInterval); // the tickets and the banner have come first
  });
  stream.addEventListener("trouble", (event) => trouble(parse(JSON.parse(event.data))));
  stream.addEventListener("tickets", (event) => {
    tickets = JSON.parse(event.data);
    document.body.dataset.tickets = Object.keys(tickets).length;
  });
  stream.onerror = async () => {
    disconnect();
    const answer = await fetch(location.href, { method: "HEAD", signal: AbortSignal.timeout(5000) }).catch(() => null);
    if (answer && loggedOut(answer)) return location.reload();
    if (!document.body.classList.contains("away")) {
      document.body.classList.add("away");
      say(name + " is not responding.", "bad");
    }
    if (++lost > 1) await elsewhere();
    if (!stream) listenIn(Math.min(250 * lost, 2000));
  };
}

// Messages about past actions do not stay in the address.
const address = new URL(location.href);
if (["lost", "after", "said", "undo"].some((p) => address.searchParams.has(p))) {
  for (const p of ["lost", "after", "said", "undo"]) address.searchParams.delete(p);
  history.replaceState(null, "", address);
}
document.addEventListener("click", hold);
document.addEventListener("visibilitychange", () => {
  if (document.hidden) listenIn(hiddenInterval);
  else listen();
  refresh();
});
setInterval(() => document.querySelector("[data-ticks]") && refresh(), 1000); // time goes on, and output comes
listen();
