// Keeps the banner of troubles true; see package dashboard.
import { morph } from "./morph.js";

const place = document.getElementById("trouble");
const voice = document.getElementById("trouble-said");
const items = (root) => [...root.querySelectorAll("[data-trouble], [data-alert]")];
const keyOf = (item) => item.dataset.trouble ?? item.dataset.alert;
const keys = (root) => (root.dataset.alert ? [root] : items(root)).map(keyOf);
let known = new Set(keys(place));

// A dismissal lasts for a day in this browser. A banner returns sooner if it has something new to report,
// or if its problem comes back after it was resolved.
const day = 24 * 3600 * 1000;
let dismissed = {};
try {
  dismissed = JSON.parse(localStorage.getItem("dismissed")) ?? {};
} catch {
  // Without storage, a dismissal lasts as long as the page.
}

function remember(entries) {
  dismissed = Object.fromEntries(entries.filter(([, at]) => Date.now() - at < day));
  try {
    localStorage.setItem("dismissed", JSON.stringify(dismissed));
  } catch {
    // As above.
  }
}

function hideDismissed() {
  for (const banner of place.children) banner.hidden = keys(banner).every((key) => Date.now() - dismissed[key] < day);
}

place.addEventListener("click", (event) => {
  const banner = event.target.closest("[data-dismiss]")?.closest("#trouble > *");
  if (!banner) return;
  remember([...Object.entries(dismissed), ...keys(banner).map((key) => [key, Date.now()])]);
  hideDismissed();
  document.getElementById("main").focus({ preventScroll: true });
});
hideDismissed();

// trouble shows what the master sends. Screen readers hear of a trouble when it comes and when all
// have gone, and not of figures that change: who reads a page is not interrupted every few seconds.
export function trouble(page) {
  const open = place.querySelector("details")?.open;
  const wanted = page.body;
  if (open) wanted.querySelector("details")?.setAttribute("open", "");
  morph(place, wanted);
  const now = new Set(keys(place));
  remember(Object.entries(dismissed).filter(([key]) => now.has(key) || !known.has(key)));
  hideDismissed();
  const fresh = items(place).filter((x) => !known.has(keyOf(x)) && !x.closest("[hidden]"));
  if (fresh.length) voice.textContent = fresh.map((x) => x.querySelector(".fact").textContent).join(". ");
  else if (known.size && !now.size) voice.textContent = "All problems are resolved.";
  known = now;
}
