// Moves a page whose master is lost to another master, with its input.
import { captureFocus, restoreFocus } from "./focus.js";
import { captureForms, isPostForm, isTyped, restoreForms } from "./forms.js";
import { say, showNote } from "./status.js";
import { encodeFragment, store, storeHandover, take } from "./storage.js";
import { awaitMaster, hasContact } from "./stream.js";
import { isResponse, pendingRequest, previewRequest, send } from "./submit.js";

const others = document.body.dataset.others.split(" ").filter(Boolean);
const probeTimeout = 1000;
const moveTimeout = 10000; // how long another master may take to load the page
const typingPause = 3000; // the time without input after which the page moves
const maxTicketAge = 240000; // the page then moves in spite of typing, before its tickets expire
const downloadPattern = /\/ui\/(tasks\/\d+|output|save)\//;
const maxURLLength = 1 << 20; // the lowest limit of current browsers
const maxTargetsLength = 2048; // servers reject a long query; longer targets travel only as hidden fields

let tickets = {}; // each logs this browser in at one other master, once
let proof; // shows another master that the input comes from a page of this user
let ticketTime = Infinity; // when the tickets were last renewed; Infinity if the page needs none
let arriving; // the handover that this page has received, until its input is restored
let destination; // the URL of a link that the user has followed, while the master does not respond

export function rememberTickets(newTickets) {
  tickets = newTickets;
  ticketTime = performance.now();
  document.body.dataset.tickets = Object.keys(tickets).length;
}

export function rememberProof(newProof) {
  proof = newProof;
  document.body.dataset.proven = "";
}

// createHandover returns what the next page needs to continue this one, or undefined if nothing.
function createHandover(isPaused, request) {
  if (arriving) return arriving;
  const forms = captureForms();
  if (!forms.length && !isPaused && !request) return;
  return { path: location.pathname, proof, forms, focus: captureFocus(), isPaused, isResponse, request, previewRequest };
}

// addressAt returns the address of this page at another master, at the same position of the log. If
// the user has followed a link and no request is unanswered, it returns the link's address there.
function addressAt(other, { name, lastId, isPaused }, request) {
  const link = request ? undefined : destination;
  const { pathname, search } = link ?? location;
  const page = new URL(pathname + search, `${location.protocol}//${other}`);
  // A confirmation's form has narrowed the targets in the address to the tasks of its preview.
  const previewed = !link && page.searchParams.has("target") ? document.querySelectorAll("form.confirm [name=target]") : [];
  const targets = [...previewed].map((field) => field.value);
  if (targets.length && targets.join("").length <= maxTargetsLength) {
    page.searchParams.delete("target");
    for (const target of targets) page.searchParams.append("target", target);
  }
  page.searchParams.set("lost", name);
  page.searchParams.set("after", lastId);
  const to = tickets[other] ? new URL("/ui/login?" + new URLSearchParams({ to: page.pathname + page.search, ticket: "" }), page) : page;
  to.hash = encodeFragment(tickets[other] ?? "", link ? undefined : createHandover(isPaused, request));
  return to.href;
}

async function probeMaster(other) {
  await fetch(`${location.protocol}//${other}/livez`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(probeTimeout) });
  return other;
}

let lost; // the state of the page when its master was last found lost, and the master to continue on
let moveTime = -Infinity;
let moveTimer;
let editTime = -Infinity;

const isMoving = () => performance.now() - moveTime < moveTimeout;

// leave continues on the first other master that responds. With TLS the browser may not trust any
// of them yet, which looks as if none responded. The user then has to choose one.
export async function leave(page) {
  const other = await Promise.any(others.map(probeMaster)).catch(() => undefined);
  if (isMoving() || hasContact()) return;
  lost = other && { page, other };
  if (lost) move();
  else if (location.protocol === "https:" && others.length && !document.getElementById("choose")) offerMasters(page);
}

// move loads the page from the other master. It waits for a pause in the user's typing, unless the
// user has sent a form or followed a link.
function move() {
  clearTimeout(moveTimer);
  if (!lost || hasContact()) return;
  const now = performance.now();
  const delay = Math.min(editTime + typingPause, ticketTime + maxTicketAge) - now;
  if (delay > 0 && !pendingRequest() && !destination) {
    showNote("choose", `You can keep typing. The page continues on ${lost.other} when you pause or submit.`);
    moveTimer = setTimeout(move, delay);
    return;
  }
  const address = addressAt(lost.other, lost.page, pendingRequest());
  if (address.length > maxURLLength) {
    showNote("choose", `Your input is too large to take along. Copy it, and continue on ${lost.other}.`);
    return;
  }
  moveTime = now;
  location.replace(address);
}

// The page stays usable until the other master has responded, but the address of that move has only
// the earlier input. So further input cancels the move, and a submit starts it again.
document.addEventListener("input", () => {
  editTime = performance.now();
  if (!lost || hasContact() || !isMoving() || pendingRequest() || destination) return;
  window.stop();
  moveTime = -Infinity;
  move();
});
document.addEventListener("submit", (event) => {
  if (!isPostForm(event.target)) return;
  forgetLink();
  move();
});

// A link must not lead to the browser's error page. Checking the master delays the link, so the page
// does that only if it has input to lose, or no contact.
document.addEventListener("click", async (event) => {
  const link = event.target.closest?.("a[href]:not([download], [target])");
  if (!link || event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const url = new URL(link.getAttribute("href"), document.baseURI);
  const isAnchor = url.hash && url.pathname + url.search === location.pathname + location.search;
  const isPage = url.href.startsWith(new URL("ui/", document.baseURI).href) && !downloadPattern.test(url.pathname);
  if (isAnchor || !isPage) return;
  if (hasContact() && ![...document.forms].some(isTyped)) return;
  event.preventDefault();
  destination = url;
  move();
  const isAnswering = await awaitMaster(
    () => destination === url,
    () => showNote("unopened", "The link will open as soon as a master responds."),
  );
  if (!isAnswering) return;
  forgetLink();
  location.assign(url);
});

function forgetLink() {
  destination = undefined;
  showNote("unopened");
}

function offerMasters(page) {
  const links = others.flatMap((other) => {
    const link = document.createElement("a");
    const setAddress = () => (link.href = addressAt(other, page));
    link.textContent = other;
    link.addEventListener("click", setAddress); // the user may have typed since
    setAddress();
    return [" ", link];
  });
  showNote("choose", "Continue on another master. Your browser may ask you to trust its certificate:", ...links);
}

// reloadWithInput loads the page again, which then says why the viewer is rejected. The input
// returns if the same user logs in again.
export function reloadWithInput() {
  if (isMoving()) return;
  moveTime = performance.now();
  const handover = createHandover(false);
  if (handover) store("handover", handover);
  location.replace(location.pathname + location.search);
}

// isOwnInput asks the master whether a handover comes from a page of this user. It retries until the
// master can tell, because the input exists nowhere else.
async function isOwnInput({ proof }) {
  for (;;) {
    const options = { method: "POST", body: new URLSearchParams({ proof }), signal: AbortSignal.timeout(moveTimeout) };
    const response = await fetch("ui/handover", options).catch(() => undefined);
    if (response?.status < 500) return response.ok;
    await new Promise((done) => setTimeout(done, probeTimeout));
  }
}

// endArrival shows the page that arrival.js has hidden, and returns the keys that it has recorded.
function endArrival() {
  arriving = undefined;
  delete document.documentElement.dataset.arriving;
  return take("keys") ?? [];
}

// receiveInput restores the input that the previous page has handed over, calls onRestored with the
// handover, and sends a request that the lost master has left unanswered.
export async function receiveInput(onRestored) {
  storeHandover();
  const handover = take("handover");
  if (handover?.path !== location.pathname) return void endArrival();
  if (performance.getEntriesByType("navigation")[0]?.responseStatus === 503) {
    store("handover", handover); // the master is catching up, and the page reloads itself
    delete document.documentElement.dataset.arriving;
    return;
  }
  arriving = handover;
  if (!(await isOwnInput(handover))) return void endArrival();
  if (handover.previewRequest && !handover.request) {
    store("handover", { ...handover, previewRequest: undefined, notes: [...document.querySelectorAll("#says > p")].map((x) => x.textContent) });
    send(handover.previewRequest); // the next page is the preview again, and gets the input
    return;
  }
  const keys = endArrival();
  for (const text of handover.notes ?? []) say(text, "warn");
  restoreForms(handover.forms, handover.isResponse === isResponse);
  if (handover.focus) restoreFocus(handover.focus, keys); // a page of the previous release sends none
  onRestored(handover);
  if (handover.request) send(handover.request);
}
