// Keeps a user from pressing a button that an update has put in the place of the one that they aimed at.
import { say } from "./status.js";

// reactionTime is how long a user may take to notice that the page has changed.
const reactionTime = 1000;

// swapped has the time until which a form rejects its next submission.
const swapped = new WeakMap();

// markSwapped makes a form reject its next submission, if that comes before the time until.
export function markSwapped(form, until = Infinity) {
  swapped.set(form, Math.max(until, swapped.get(form) ?? 0));
}

// describeButtons returns what each button that posts a form would do, and where it is.
function describeButtons(root) {
  return [...root.querySelectorAll("form[method=post] button:not([type=button])")].map((button) => {
    const { form } = button;
    const field = (name) => form.querySelector(`input[type=hidden][name=${name}]`)?.value;
    const wait = new URLSearchParams(field("seen")).get(`wait ${field("signal")}`);
    return {
      button,
      effect: JSON.stringify([button.value, field("verb"), field("target"), field("signal"), field("from_step"), wait]),
      box: button.getBoundingClientRect(),
      isAimedAt: button.matches(":hover") || form.matches(":focus-within"),
    };
  });
}

const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;

// removed has the buttons that recent updates have removed. A later update can put another in their place.
let removed = [];

// detectSwaps calls update, and marks the forms of the buttons in root that have replaced others. If the
// pointer or the focus was on the old button, the mark does not expire, because the new one may look the same.
export function detectSwaps(root, update) {
  const now = performance.now();
  const before = [...removed.filter((x) => now < x.time + reactionTime), ...describeButtons(root).map((x) => ({ ...x, time: now }))];
  update();
  const after = describeButtons(root);
  removed = before.filter((old) => !after.some((x) => x.button === old.button || overlap(old.box, x.box)));
  for (const { button, effect, box } of after) {
    for (const old of before) {
      if (old.effect === effect || (old.button !== button && !overlap(old.box, box))) continue;
      markSwapped(button.form, old.isAimedAt ? Infinity : now + reactionTime);
    }
  }
}

addEventListener("submit", (event) => {
  const until = swapped.get(event.target) ?? 0;
  swapped.delete(event.target);
  if (performance.now() >= until) return;
  event.preventDefault();
  event.stopPropagation();
  say("Nothing was done, because the page had changed under this button. Check it, and press it again.", "warn");
}, { capture: true });
