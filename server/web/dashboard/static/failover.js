// Moves a page whose master is lost to another master, with its input.
import { captureForms, restoreForms } from "./forms.js";
import { say, showNote } from "./status.js";
import { encodeFragment, store, storeHandover, take } from "./storage.js";
import { isResponse, pendingRequest, previewRequest, send } from "./submit.js";

const others = document.body.dataset.others.split(" ").filter(Boolean);
const probeTimeout = 1000;
const moveTimeout = 10000; // how long another master may take to load the page
const maxURLLength = 1 << 20; // the lowest limit of current browsers
const maxTargetsLength = 2048; // servers reject a long query; longer targets travel only as hidden fields

let tickets = {}; // each logs this browser in at one other master, once
let proof; // shows another master that the input comes from a page of this user

export function rememberTickets(newTickets) {
  tickets = newTickets;
  document.body.dataset.tickets = Object.keys(tickets).length;
}

export function rememberProof(newProof) {
  proof = newProof;
  document.body.dataset.proven = "";
}

// createHandover returns what the next page needs to continue this one, or undefined if nothing.
function createHandover(isPaused, request) {
  const forms = captureForms();
  if (forms.length || isPaused || request) return { path: location.pathname, proof, forms, isPaused, isResponse, request, previewRequest };
}

// addressAt returns the address of this page at another master, at the same position of the log.
function addressAt(other, { name, lastId, isPaused }, request) {
  const page = new URL(location.pathname + location.search, `${location.protocol}//${other}`);
  // A confirmation's form has narrowed the targets in the address to the tasks of its preview.
  const previewed = page.searchParams.has("target") ? document.querySelectorAll("form.confirm [name=target]") : [];
  const targets = [...previewed].map((field) => field.value);
  if (targets.length && targets.join("").length <= maxTargetsLength) {
    page.searchParams.delete("target");
    for (const target of targets) page.searchParams.append("target", target);
  }
  page.searchParams.set("lost", name);
  page.searchParams.set("after", lastId);
  const to = tickets[other] ? new URL("/ui/login?" + new URLSearchParams({ to: page.pathname + page.search }), page) : page;
  to.hash = encodeFragment(tickets[other] ?? "", createHandover(isPaused, request));
  return to.href;
}

async function probeMaster(other) {
  await fetch(`${location.protocol}//${other}/livez`, { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(probeTimeout) });
  return other;
}

// leave continues on the first other master that responds. With TLS the browser may not trust any
// of them yet, which looks as if none responded. The user then has to choose one.
let moveTime = -Infinity;
export async function leave(page) {
  const other = await Promise.any(others.map(probeMaster)).catch(() => undefined);
  if (performance.now() - moveTime < moveTimeout) return;
  if (!other) {
    if (location.protocol === "https:" && others.length && !document.getElementById("choose")) offerMasters(page);
    return;
  }
  const address = addressAt(other, page, pendingRequest());
  if (address.length > maxURLLength) {
    showNote("choose", `Your input is too large to take along. Copy it, and continue on ${other}.`);
    return;
  }
  moveTime = performance.now();
  location.replace(address);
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
  if (performance.now() - moveTime < moveTimeout) return;
  moveTime = performance.now();
  const handover = createHandover(false);
  if (handover) store("handover", handover);
  location.replace(location.pathname + location.search);
}

// receiveInput restores the input that the previous page has handed over, calls onRestored with the
// handover, and sends a request that the lost master has left unanswered.
export async function receiveInput(onRestored) {
  storeHandover();
  const handover = take("handover");
  if (handover?.path !== location.pathname) return;
  if (performance.getEntriesByType("navigation")[0]?.responseStatus === 503) {
    store("handover", handover); // the master is catching up, and the page reloads itself
    return;
  }
  const response = await fetch("ui/handover", { method: "POST", body: new URLSearchParams({ proof: handover.proof }) }).catch(() => undefined);
  if (!response?.ok) return;
  if (handover.previewRequest && !handover.request) {
    store("handover", { ...handover, previewRequest: undefined, notes: [...document.querySelectorAll("#says > p")].map((x) => x.textContent) });
    send(handover.previewRequest); // the next page is the preview again, and gets the input
    return;
  }
  for (const text of handover.notes ?? []) say(text, "warn");
  restoreForms(handover.forms, handover.isResponse === isResponse);
  onRestored(handover);
  if (handover.request) send(handover.request);
}
