// Watches over a form from the press of its button until the next page, and over the way back.
import { captureForms, createHiddenField, isPostForm, markSent, restoreForms } from "./forms.js";
import { say, showNote } from "./status.js";
import { store, take } from "./storage.js";
import { awaitMaster, hasContact } from "./stream.js";

// pendingTimeout is how long after the press a request is sent again to a master that responds.
const pendingTimeout = 30000;

const navigation = performance.getEntriesByType("navigation")[0];
const posted = take("posted");

// isResponse is set if this page is the response to a POST, such as a preview or a form with errors.
export const isResponse = posted !== null && new URL(posted.request.action, document.baseURI).href === location.href;

// previewRequest is the POST that has produced this page, if sending it again changes nothing.
export const previewRequest = isResponse && [200, 400, 422].includes(navigation?.responseStatus) ? posted.request : undefined;

let pending; // the request whose response has not arrived
let wasResent = false;
let expiry;

// isSending reports whether a form has been submitted. The page must not change then, or a second
// click would send another intent, or press another button.
export const isSending = () => pending !== undefined;

// pendingRequest returns the unanswered request, for send. Its intent makes it safe to repeat.
export const pendingRequest = () => pending;

// saveInput keeps the input in the browser's history, for Back and Forward.
function saveInput() {
  try {
    history.replaceState({ forms: captureForms(), isResponse }, "");
  } catch {
    // The browser limits the size and the rate of these calls.
  }
}

function beginRequest(request) {
  pending = request;
  saveInput();
  store("posted", { request, from: location.href });
  clearTimeout(expiry);
  expiry = setTimeout(() => {
    endRequest();
    say("No master has answered your request yet. Sending it again is safe.", "warn");
  }, pendingTimeout);
}

function endRequest() {
  pending = undefined;
  wasResent = false;
  clearTimeout(expiry);
  showNote("unsent");
}

// send posts a request as its form would.
export function send(request) {
  beginRequest(request);
  const form = Object.assign(document.createElement("form"), { method: "post", action: request.action, hidden: true });
  form.append(...request.fields.map(createHiddenField));
  document.body.append(form);
  HTMLFormElement.prototype.submit.call(form);
}

// resend repeats the unanswered request once.
export function resend() {
  if (!pending || wasResent) return;
  wasResent = true;
  send(pending);
}

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!isPostForm(form)) return;
  event.preventDefault();
  const fields = new FormData(form, event.submitter);
  if (event.submitter?.value.startsWith("task.") && !fields.has("target")) {
    say("Select at least one task first.", "warn");
    return;
  }
  markSent(form);
  const request = { action: form.getAttribute("action"), fields: [...fields] };
  beginRequest(request);
  wasResent = false;
  const showUnsent = () => showNote("unsent", "Your request will be sent as soon as a master responds.");
  if (!hasContact()) showUnsent();
  const isAnswering = await awaitMaster(() => pending === request && !wasResent, showUnsent);
  if (!isAnswering) return;
  if (hasContact()) send(request);
  else resend(); // only the event stream has failed, and its return must not send the request again
});

// The second click of a double click can land on the next page, whose button has a new intent.
document.addEventListener("click", (event) => {
  const button = event.target.closest?.("button");
  if (event.detail > 1 && button?.type === "submit" && button.form && isPostForm(button.form)) event.preventDefault();
});
document.addEventListener("change", saveInput);
addEventListener("pageshow", (event) => event.persisted && endRequest());

// The address must be one that a GET request shows, because refreshes, reloads and other masters use
// it. So the response to a POST takes the address of the page that has sent it.
const address = new URL(isResponse ? posted.from : location.href);
for (const name of ["lost", "after"]) if (address.searchParams.has(name)) address.searchParams.delete(name);
if (address.href !== location.href) {
  document.querySelector("base").href = document.baseURI; // it is relative to the old address
  document.querySelector(".skip").href = new URL("#main", address);
  history.replaceState(history.state, "", address);
}
if (navigation?.type === "back_forward" && history.state) restoreForms(history.state.forms, !history.state.isResponse);
else if (isResponse || history.state) saveInput();
